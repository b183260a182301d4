//! Takes over the terminal, delivers its keys and signals, and restores it however the program ends.

use std::io::{self, Stdout, Write, stdin, stdout};
use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};
use std::{panic, thread};

use futures::future::select_all;
use ratatui::termion::{clear, cursor, event::Key, input::TermRead, screen, style};
use ratatui::{Frame, backend::TermionBackend};
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcsetattr};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

const ENDING_SIGNALS: [SignalKind; 4] = [
    SignalKind::hangup(),
    SignalKind::interrupt(),
    SignalKind::quit(),
    SignalKind::terminate(),
];

/// The terminal settings to restore on exit. They are not kept in a drop guard, as termion does, because a panic prints
/// its message before guards are dropped, and the message would vanish with the alternate screen.
static ORIGINAL: Mutex<Option<Termios>> = Mutex::new(None);

pub(super) enum TerminalEvent {
    Key(Key),
    Resized,
    /// The program must exit with this code, because it received a signal or its input ended.
    End(ExitCode),
}

/// The terminal in raw mode, on its alternate screen, until this is dropped.
pub(super) struct Terminal {
    screen: ratatui::Terminal<TermionBackend<Stdout>>,
    keys: mpsc::Receiver<Key>,
    resized: Signal,
    /// The streams of the signals that end the program, in the order of [`ENDING_SIGNALS`].
    endings: Vec<Signal>,
}

impl Terminal {
    pub(super) fn open() -> io::Result<Self> {
        let (pressed, keys) = mpsc::channel(64);
        // First, so that neither a signal nor a failure below leaves the terminal raw.
        let terminal = Self {
            screen: ratatui::Terminal::new(TermionBackend::new(stdout()))?,
            keys,
            resized: signal(SignalKind::window_change())?,
            endings: ENDING_SIGNALS.into_iter().map(signal).collect::<Result<_, _>>()?,
        };
        let print_panic = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            restore();
            print_panic(panic);
        }));
        let mut settings = tcgetattr(stdin())?;
        *ORIGINAL.lock().unwrap_or_else(PoisonError::into_inner) = Some(settings.clone());
        settings.make_raw();
        tcsetattr(stdin(), OptionalActions::Now, &settings)?;
        write!(stdout(), "{}{}", screen::ToAlternateScreen, clear::All)?;
        thread::Builder::new()
            .name("ottla-keys".to_owned())
            .spawn(move || {
                stdin()
                    .keys()
                    .map_while(Result::ok)
                    .try_for_each(|key| pressed.blocking_send(key))
            })?;
        Ok(terminal)
    }

    pub(super) fn draw(&mut self, draw: impl FnOnce(&mut Frame<'_>)) -> io::Result<()> {
        self.screen.draw(draw).map(drop)
    }

    pub(super) async fn event(&mut self) -> TerminalEvent {
        let endings = select_all(self.endings.iter_mut().map(|ending| Box::pin(ending.recv())));
        tokio::select! {
            key = self.keys.recv() => key.map_or(TerminalEvent::End(ExitCode::FAILURE), TerminalEvent::Key),
            _ = self.resized.recv() => TerminalEvent::Resized,
            // Shells report termination by a signal with this exit code.
            (_, index, _) = endings => TerminalEvent::End(ExitCode::from(128 + ENDING_SIGNALS[index].as_raw_value() as u8)),
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        restore();
    }
}

/// Restores the terminal's original settings. Failures are ignored, because they mean that the terminal is gone.
fn restore() {
    let Some(original) = ORIGINAL.lock().unwrap_or_else(PoisonError::into_inner).take() else {
        return;
    };
    let _ = tcsetattr(stdin(), OptionalActions::Now, &original);
    let _ = write!(
        stdout(),
        "{}{}{}",
        style::Reset,
        screen::ToMainScreen,
        cursor::Show
    );
    let _ = stdout().flush();
}
