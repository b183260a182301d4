//! The view that the user has selected, and the key bindings that change it.

use std::ops::ControlFlow;

use ratatui::termion::event::Key;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Page {
    #[default]
    Overview,
    Topics,
    Groups,
    Nodes,
    Clients,
}

/// The pages in display order, each with its title and its shortcut key, which is pressed after `g` as in the web
/// console.
pub(super) const PAGES: [(Page, &str, char); 5] = [
    (Page::Overview, "Overview", 'o'),
    (Page::Topics, "Topics", 't'),
    (Page::Groups, "Groups", 'g'),
    (Page::Nodes, "Nodes", 'n'),
    (Page::Clients, "Clients", 'c'),
];

/// How the next key press is interpreted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum InputMode {
    #[default]
    Browse,
    /// The user has pressed `g`, and the next key selects a page.
    GoTo,
    Search,
    Help,
}

#[derive(Debug, Default)]
pub(super) struct ViewState {
    pub(super) page: Page,
    pub(super) mode: InputMode,
    pub(super) search: String,
    /// How many columns the user has moved the sort column away from the table's default one.
    pub(super) sort_shift: usize,
    first_row: usize,
    /// The number of rows that fit on the screen at the last draw.
    visible_rows: usize,
}

impl ViewState {
    /// Handles a key press. Returns `Break` if the user quits.
    pub(super) fn press(&mut self, key: Key) -> ControlFlow<()> {
        match (self.mode, key) {
            (_, Key::Ctrl('c')) | (InputMode::Browse, Key::Char('q')) => return ControlFlow::Break(()),
            (InputMode::Browse, _) => self.browse(key),
            (InputMode::Search, _) => self.edit_search(key),
            (InputMode::GoTo, _) => match PAGES.iter().position(|(.., letter)| key == Key::Char(*letter)) {
                Some(index) => self.open(index),
                None => self.mode = InputMode::Browse,
            },
            (InputMode::Help, _) => self.mode = InputMode::Browse,
        }
        ControlFlow::Continue(())
    }

    /// Returns the index of the first row to show, given the number of `rows` and the number that are `visible`.
    pub(super) fn scroll(&mut self, rows: usize, visible: usize) -> usize {
        self.visible_rows = visible;
        self.first_row = self.first_row.min(rows.saturating_sub(visible));
        self.first_row
    }

    fn browse(&mut self, key: Key) {
        match key {
            Key::Char('g') => self.mode = InputMode::GoTo,
            Key::Char('/') => self.mode = InputMode::Search,
            Key::Char('?') => self.mode = InputMode::Help,
            Key::Char('s') => (self.sort_shift, self.first_row) = (self.sort_shift + 1, 0),
            Key::Esc => self.search.clear(),
            Key::Char('\t') | Key::Right => self.open(self.page as usize + 1),
            Key::BackTab | Key::Left => self.open(self.page as usize + PAGES.len() - 1),
            Key::Char('j') | Key::Down => self.first_row = self.first_row.saturating_add(1),
            Key::Char('k') | Key::Up => self.first_row = self.first_row.saturating_sub(1),
            Key::PageDown => self.first_row = self.first_row.saturating_add(self.visible_rows),
            Key::PageUp => self.first_row = self.first_row.saturating_sub(self.visible_rows),
            Key::Home => self.first_row = 0,
            Key::End => self.first_row = usize::MAX,
            _ => {}
        }
    }

    fn edit_search(&mut self, key: Key) {
        match key {
            Key::Char('\n') => self.mode = InputMode::Browse,
            Key::Esc => (self.mode, self.search) = (InputMode::Browse, String::new()),
            Key::Backspace | Key::Ctrl('h') => drop(self.search.pop()),
            Key::Char(letter) => self.search.push(letter),
            _ => {}
        }
        self.first_row = 0;
    }

    fn open(&mut self, index: usize) {
        let (page, ..) = PAGES[index % PAGES.len()];
        *self = Self {
            page,
            ..Self::default()
        };
    }
}
