//! Draws a snapshot: the tabs and the health on top, a page, and the keys at the bottom.

use std::time::Instant;

use protocol::grpc::v1::{DescribeHealthResponse, HealthLevel};
use ratatui::Frame;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::{Layout, Rect};
use ratatui::style::{Color, Stylize};
use ratatui::text::Line;
use ratatui::widgets::{Paragraph, Tabs, Wrap};

use super::pages;
use super::snapshot::ClusterSnapshot;
use super::table::Table;
use super::view::{InputMode, PAGES, Page, ViewState};
use crate::admin::units;
use crate::printable::printable;

const HELP: &str = "\
g o, g t, g g, g n    overview, topics, groups, nodes
g c                   clients; those that a quota delays are yellow
Tab, Left, Right      the next or the previous page
/                     search on this page; Enter keeps it, Esc ends it
s                     sort by the next column (marked *)
j, k, Up, Down        scroll; also PgUp, PgDn, Home, End
?                     this help
q, Ctrl-C             quit";

pub(super) fn draw(frame: &mut Frame<'_>, known: &ClusterSnapshot, view: &mut ViewState, now: Instant) {
    let notice = notice(known, view.page);
    let heights = [
        Length(1),
        Length(1),
        Length(1),
        Fill(1),
        Length(notice.is_some().into()),
        Length(1),
    ];
    let [top, health, totals, body, notices, bottom] = Layout::vertical(heights).areas(frame.area());
    let [tabs, source] = Layout::horizontal([Length(47), Fill(1)]).areas(top);
    frame.render_widget(
        Tabs::new(PAGES.map(|(_, title, _)| title)).select(view.page as usize),
        tabs,
    );
    if let Some((address, responded)) = &known.source {
        let age = units::duration((now - *responded).as_secs_f64());
        frame.render_widget(line(&format!("{address}, {age} ago")).right_aligned(), source);
    }
    frame.render_widget(truncate_at_word(headline(known).bold()), health);
    frame.render_widget(
        known.health.last.as_ref().map(figures).map(truncate_at_word),
        totals,
    );
    frame.render_widget(notice.map(|notice| line(&notice).yellow()), notices);
    frame.render_widget(footer(view), bottom);
    let table = match view.page {
        _ if view.mode == InputMode::Help => return frame.render_widget(Paragraph::new(HELP), body),
        Page::Overview => return overview(frame, body, known, view),
        Page::Topics => pages::topics(known),
        Page::Groups => pages::groups(known),
        Page::Nodes => pages::nodes(known),
        Page::Clients => pages::clients(known),
    };
    let table = table.filtered_and_sorted(view);
    let first = view.scroll(table.rows.len(), body.height.saturating_sub(2).into());
    draw_table(frame, body, table, first);
}

/// Escapes a line of text. All non-constant text outside of tables must be drawn through this function.
fn line(text: &str) -> Line<'static> {
    Line::from(printable(text))
}

/// Truncates a long line at a word boundary, never inside a number.
fn truncate_at_word(line: Line<'_>) -> Paragraph<'_> {
    Paragraph::new(line).wrap(Wrap { trim: true })
}

fn color(level: HealthLevel) -> Color {
    match level {
        HealthLevel::Ok => Color::Green,
        HealthLevel::Warning => Color::Yellow,
        HealthLevel::Critical => Color::Red,
    }
}

/// The health summary line at the top of the screen. It never shows "healthy" from outdated data.
fn headline(known: &ClusterSnapshot) -> Line<'static> {
    match (&known.disconnected, &known.health.error, &known.health.last) {
        (Some(_), ..) => line("No broker responds; retrying. The data below is stale.").red(),
        (None, Some(error), _) => line(&format!("Health is not known: {error}.")).yellow(),
        (None, None, Some(health)) => line(&health.summary).fg(color(health.level())),
        (None, None, None) => line("Loading…"),
    }
}

fn figures(health: &DescribeHealthResponse) -> Line<'static> {
    let rate =
        |rate: Option<f64>| rate.map_or_else(|| "-".to_owned(), |rate| units::bytes(rate as u64) + "/s");
    line(&format!(
        "in {}  out {}  stored {}  offline {}  under-replicated {}",
        rate(health.bytes_in_per_second),
        rate(health.bytes_out_per_second),
        units::bytes(health.size_bytes),
        health.offline_partitions,
        health.under_replicated_partitions,
    ))
}

/// A notice that explains why the page is stale or incomplete.
fn notice(known: &ClusterSnapshot, page: Page) -> Option<String> {
    let ClusterSnapshot {
        topics,
        groups,
        clients,
        ..
    } = known;
    let parts = [
        (
            Page::Topics,
            "Topics",
            &topics.error,
            topics.last.as_ref().and_then(|last| last.unavailable.first()),
        ),
        (
            Page::Groups,
            "Groups",
            &groups.error,
            groups.last.as_ref().and_then(|last| last.unavailable.first()),
        ),
        (Page::Nodes, "Brokers", &known.brokers.error, None),
        (Page::Nodes, "Controllers", &known.quorum.error, None),
        (
            Page::Clients,
            "Clients",
            &clients.error,
            clients.last.as_ref().and_then(|last| last.unavailable.first()),
        ),
    ];
    let mut shown = parts
        .into_iter()
        .filter(|(of, ..)| page == *of || (page == Page::Overview && *of != Page::Clients));
    known.disconnected.clone().or_else(|| {
        shown.find_map(|(_, name, error, missing)| match error {
            Some(error) => Some(format!("{name} are not up to date: {error}")),
            None => missing.map(|missing| format!("{name} are incomplete: {missing}")),
        })
    })
}

fn footer(view: &ViewState) -> Line<'static> {
    match view.mode {
        InputMode::Search => line(&format!("/{}_", view.search)),
        InputMode::GoTo => line("go to: o overview  t topics  g groups  n nodes  c clients"),
        InputMode::Help => line("any key goes back").dim(),
        InputMode::Browse if view.search.is_empty() => {
            line("Tab next page  / search  s sort  ? help  q quit").dim()
        }
        InputMode::Browse => line(&format!("/{}  (Esc ends the search)", view.search)),
    }
}

/// Draws the overview page: any problems and notes, and the first rows of each table.
fn overview(frame: &mut Frame<'_>, area: Rect, known: &ClusterSnapshot, view: &mut ViewState) {
    let health = known.health.last.iter();
    let problems: Vec<_> = health
        .flat_map(|health| health.problems.iter().chain(&health.notes))
        .collect();
    let tables =
        [pages::nodes, pages::topics, pages::groups].map(|table| table(known).filtered_and_sorted(view));
    let for_problems = (problems.len() * 2).min(usize::from(area.height / 4)) as u16;
    let for_nodes = (tables[0].rows.len() + 2).min(usize::from((area.height - for_problems) / 2)) as u16;
    let heights = [Length(for_problems), Length(for_nodes), Fill(1), Fill(1)];
    let [above, below @ ..] = Layout::vertical(heights).areas::<4>(area);

    let shown = problems.iter().enumerate().skip(view.scroll(problems.len(), 1));
    let lines = shown.map(|(index, problem)| {
        let text = format!(
            "{}/{} {} {}",
            index + 1,
            problems.len(),
            problem.sentence,
            problem.advice
        );
        match problem.level() {
            HealthLevel::Ok => line(&text),
            level => line(&text).fg(color(level)),
        }
    });
    frame.render_widget(
        Paragraph::new(lines.collect::<Vec<_>>()).wrap(Wrap { trim: true }),
        above,
    );
    for (table, area) in tables.into_iter().zip(below) {
        draw_table(frame, area, table, 0);
    }
}

/// Draws the column titles, the rows from `first` on, and a last line if more rows follow.
fn draw_table(frame: &mut Frame<'_>, area: Rect, table: Table, first: usize) {
    let [titles, rows, last] = Layout::vertical([Length(1), Fill(1), Length(1)]).areas(area);
    let table = table.fitted(area.width);
    let all = table.rows.len();
    let shown = first..all.min(first + usize::from(rows.height));
    if all == 0 {
        frame.render_widget(line(table.if_empty).dim(), rows);
    } else if (1..all).contains(&shown.len()) {
        let position = format!("{}-{} of {all}", first + 1, shown.end);
        frame.render_widget(line(&position).dim().right_aligned(), last);
    }
    frame.render_widget(table.widget(shown), titles.union(rows));
}
