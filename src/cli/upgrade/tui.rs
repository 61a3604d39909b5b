//! The full-screen terminal view of a running upgrade.

use std::{io, ops::ControlFlow, time::Duration};

use ratatui::{
    DefaultTerminal, Frame,
    crossterm::event::{self, KeyCode, KeyModifiers},
    layout::{Constraint, Layout, Rect},
    style::{Color, Style, Stylize},
    text::Line,
    widgets::{Block, Gauge, Paragraph, Row, Table, Wrap},
};
use segue_api::{
    facts::FullStatus,
    upgrade::{StepState, TransactionStatus, UpgradeNode},
};
use segue_base::poll::Poller;

use super::{
    journal::{self, Event},
    render,
    view::{self, View, is_under_way},
};
use crate::{
    cli::{deployed::host_names::HostNames, output::table::escape_control},
    diagnosis::outcome,
    wording,
};

/// Keyboard polling interval.
const KEYS_INTERVAL: Duration = Duration::from_millis(100);
/// The live view always summarizes large clusters, because the details wouldn't fit on the screen.
const VIEW: View = View { details: false };
const COLUMNS: usize = render::HEADERS.len();
/// Number of spaces between columns.
const SPACING: u16 = 2;
/// Columns to omit on a narrow terminal, in this order.
const DROPPED_FIRST: [&str; 3] = ["BEHIND", "GENERATION", "IN SYNC"];
// Heights, in lines.
const BORDERS: u16 = 2;
const HEAD: u16 = 2;
const GAUGE: u16 = 1;
const FOOT: u16 = 1;
/// Minimum heights of the node and journal panes on a small terminal.
const NODES_MIN: u16 = BORDERS + 3;
const JOURNAL_MIN: u16 = BORDERS + 1;

/// Owns the terminal while the live view is open, and restores it on drop.
pub(super) struct Screen {
    terminal: DefaultTerminal,
    paint: Paint,
}

/// Provides text styles, omitting colors if they are disabled.
#[derive(Clone, Copy)]
struct Paint {
    colors: bool,
}

impl Paint {
    fn in_color(self, color: Color) -> Style {
        if self.colors { Style::new().fg(color) } else { Style::new() }
    }

    /// The style for problems: red, or bold if colors are disabled.
    fn alarm(self) -> Style {
        if self.colors { self.in_color(Color::Red) } else { Style::new().bold() }
    }
}

impl Screen {
    pub fn open(colors: bool) -> io::Result<Self> {
        Ok(Self { terminal: ratatui::try_init()?, paint: Paint { colors } })
    }

    /// Draws `status`. If the last refresh failed, `error` is shown to explain why the view is stale.
    pub fn draw(&mut self, status: &FullStatus, error: Option<&str>) -> io::Result<()> {
        let paint = self.paint;
        self.terminal.draw(|frame| draw(frame, status, error, paint)).map(drop)
    }

    /// Sleeps for `time` while polling the keyboard. Returns `Break` if the user quits with q, Esc or Ctrl-C.
    pub async fn pause(&mut self, time: Duration) -> io::Result<ControlFlow<()>> {
        let poller = Poller::new(time, KEYS_INTERVAL);
        loop {
            while event::poll(Duration::ZERO)? {
                let event::Event::Key(key) = event::read()? else { continue };
                let ctrl_c = key.code == KeyCode::Char('c') && key.modifiers.contains(KeyModifiers::CONTROL);
                if ctrl_c || matches!(key.code, KeyCode::Esc | KeyCode::Char('q')) {
                    return Ok(ControlFlow::Break(()));
                }
            }
            if !poller.again().await {
                return Ok(ControlFlow::Continue(()));
            }
        }
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // This fails only if the terminal is closed.
        let _closed = ratatui::try_restore();
    }
}

fn draw(frame: &mut Frame<'_>, status: &FullStatus, error: Option<&str>, paint: Paint) {
    let alarm: Vec<_> = render::alarm(status).into_iter().map(Line::from).collect();
    let alarm = Paragraph::new(alarm).wrap(Wrap { trim: false }).style(paint.alarm());
    let alarm_height = u16::try_from(alarm.line_count(frame.area().width)).unwrap_or(u16::MAX);
    let [top, area] =
        Layout::vertical([Constraint::Length(alarm_height), Constraint::Fill(1)]).areas(frame.area());
    frame.render_widget(alarm, top);
    let is_paused = status.transaction.as_ref().is_some_and(|transaction| transaction.paused.is_some());
    let notes = notes(status, is_paused, paint);
    let rows = |lines: usize| u16::try_from(lines).unwrap_or(u16::MAX).saturating_add(BORDERS);
    // The count includes the borders.
    let notes_lines = notes.line_count(area.width.saturating_sub(BORDERS));
    let notes_height = u16::try_from(notes_lines).unwrap_or(u16::MAX);
    let all_nodes = rows(status.nodes.len() + 1);
    let left = area.height.saturating_sub(HEAD + GAUGE + JOURNAL_MIN + FOOT).saturating_sub(notes_height);
    let [head, nodes, progress, notes_area, journal, foot] = Layout::vertical([
        Constraint::Length(HEAD),
        Constraint::Length(all_nodes.min(left.max(NODES_MIN))),
        Constraint::Length(GAUGE),
        Constraint::Length(notes_height),
        Constraint::Min(0),
        Constraint::Length(FOOT),
    ])
    .areas(area);
    let head_lines = vec![Line::from(render::headline(status)).bold(), Line::from(VIEW.mesh(status)).dim()];
    frame.render_widget(Paragraph::new(head_lines), head);
    draw_nodes(frame, &status.nodes, nodes, paint);
    if let Some(transaction) = &status.transaction {
        frame.render_widget(gauge(transaction, is_paused, paint), progress);
    }
    frame.render_widget(notes, notes_area);
    let describe = |event: &Event| {
        let age = wording::since(event.at_ms, status.at_ms);
        Line::from(format!("{age:>7} ago  {}", event.describe(&HostNames::default())))
    };
    let events: Vec<_> = journal::latest_events(status).iter().map(describe).collect();
    let events = Paragraph::new(events).wrap(Wrap { trim: false });
    frame.render_widget(events.block(Block::bordered().title("journal, newest first")), journal);
    let foot_line = match error {
        Some(error) => Line::from(format!("not up to date: {}", escape_control(error))).style(paint.alarm()),
        None => Line::from("q: close this view; the upgrade continues").dim(),
    };
    frame.render_widget(foot_line, foot);
}

fn notes(status: &FullStatus, is_paused: bool, paint: Paint) -> Paragraph<'static> {
    let style = if is_paused { paint.in_color(Color::Yellow) } else { Style::new() };
    let lines: Vec<_> = VIEW.notes(status).into_iter().chain(outcome::end(status)).map(Line::from).collect();
    Paragraph::new(lines).wrap(Wrap { trim: false }).style(style).block(Block::bordered().title("now"))
}

fn draw_nodes(frame: &mut Frame<'_>, nodes: &[UpgradeNode], area: Rect, paint: Paint) {
    let is_brief = VIEW.is_brief(nodes.len());
    let (totals, flag) = if is_brief { (view::totals(nodes), " --details") } else { Default::default() };
    let mut nodes: Vec<_> = nodes.iter().collect();
    let room = usize::from(area.height.saturating_sub(BORDERS + 1));
    let title = match nodes.len().checked_sub(room) {
        Some(hidden @ 1..) => {
            // If there is no room for all nodes, the blocked ones and those under way come first.
            nodes.sort_by_key(|node| (!has_problem(node), !is_under_way(node), is_brief && node.in_sync));
            format!("{hidden} more nodes: segue upgrade status{flag}")
        }
        _ => String::new(),
    };
    let rows: Vec<_> = nodes
        .iter()
        .map(|node| {
            let [id, role, release, generation, in_sync, behind, step] = render::node(node);
            (*node, [id, role, release, generation, in_sync, behind, bar(node) + &step])
        })
        .collect();
    let columns = columns(rows.iter().map(|(_, row)| row), area.width.saturating_sub(BORDERS).into());
    let shown = |row: [String; COLUMNS]| {
        let cells = row.into_iter().zip(&columns).filter_map(|(cell, width)| width.map(|_| cell));
        Row::new(cells.collect::<Vec<_>>())
    };
    let header = shown(render::HEADERS.map(str::to_owned)).bold();
    let rows = rows.into_iter().map(|(node, row)| match shown(row) {
        row if has_problem(node) => row.style(paint.alarm()),
        row if is_under_way(node) => row.style(paint.in_color(Color::Cyan)),
        row => row,
    });
    let widths: Vec<_> = columns.iter().flatten().map(|width| Constraint::Length(*width)).collect();
    let block = Block::bordered().title(totals).title_bottom(title);
    frame.render_widget(Table::new(rows, widths).column_spacing(SPACING).header(header).block(block), area);
}

/// Returns the width of each column, or `None` if it is omitted for lack of room.
fn columns<'a>(rows: impl Iterator<Item = &'a [String; COLUMNS]>, room: usize) -> [Option<u16>; COLUMNS] {
    let mut widths = render::HEADERS.map(|header| header.chars().count());
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }
    let mut columns = widths.map(|width| u16::try_from(width).ok());
    for dropped in DROPPED_FIRST {
        let needed: usize = columns.iter().flatten().map(|width| usize::from(*width + SPACING)).sum();
        if needed <= room + usize::from(SPACING) {
            break;
        }
        for (column, header) in columns.iter_mut().zip(render::HEADERS) {
            *column = column.filter(|_| header != dropped);
        }
    }
    columns
}

/// Returns whether a node is blocked or unreachable. Being unreachable doesn't count while the node is being upgraded.
fn has_problem(node: &UpgradeNode) -> bool {
    let is_blocked = node.part.as_ref().is_some_and(|progress| progress.blocked.is_some());
    is_blocked || !node.reachable && !is_under_way(node)
}

/// Returns a progress bar with one character for each of the node's steps.
fn bar(node: &UpgradeNode) -> String {
    let steps = node.part.iter().flat_map(|progress| &progress.steps);
    let sign = |state| match state {
        StepState::Done => '■',
        StepState::Pending => '▶',
        StepState::Ahead => '·',
    };
    let bar: String = steps.map(|step| sign(step.state)).collect();
    if bar.is_empty() { bar } else { bar + " " }
}

#[allow(clippy::cast_precision_loss, reason = "the gauge needs no more precision")]
fn gauge(transaction: &TransactionStatus, is_paused: bool, paint: Paint) -> Gauge<'static> {
    let done = transaction.steps_done;
    let all = transaction.steps_done + transaction.steps_ahead;
    let ratio = if all == 0 { 1.0 } else { done as f64 / all as f64 };
    Gauge::default()
        .ratio(ratio.clamp(0.0, 1.0))
        .label(render::progress(transaction).unwrap_or_default())
        .gauge_style(paint.in_color(if is_paused { Color::Yellow } else { Color::Green }))
}

#[cfg(test)]
mod tests {
    use ratatui::{Terminal, backend::TestBackend};
    use segue_api::upgrade::PauseStatus;

    use super::{super::tests::upgrading, *};

    const PAINT: Paint = Paint { colors: true };

    #[test]
    fn the_view_has_nodes_steps_and_the_next_step() {
        let mut terminal = Terminal::new(TestBackend::new(110, 24)).unwrap();
        terminal.draw(|frame| draw(frame, &upgrading(), Some("no answer"), PAINT)).unwrap();
        let text = terminal.backend().to_string();
        for part in [
            "upgrade 1, redis-6.0 to redis-8.0: rolling",
            "3 of 3 sidecars answer; their leader is n1",
            "replica",
            "old → new",
            "▶········ 0/9 gate-before",
            "next: n2: stop the server",
            "3 of 28 steps done",
            "not up to date: no answer",
        ] {
            assert!(text.contains(part), "{part} is not in\n{text}");
        }
        // A terminal that is too small shows less and causes no error.
        let mut terminal = Terminal::new(TestBackend::new(5, 2)).unwrap();
        terminal.draw(|frame| draw(frame, &upgrading(), None, PAINT)).unwrap();
    }

    #[test]
    fn a_narrow_terminal_shows_the_whole_pause_and_omits_columns() {
        let mut status = upgrading();
        let transaction = status.transaction.as_mut().unwrap();
        let why = "install of n2 failed: ".to_owned() + &"no space left on this device ".repeat(5);
        let (cause, advice) = ("failed".to_owned(), "repair it, then resume".to_owned());
        transaction.paused = Some(PauseStatus { node: Some("n2".to_owned()), cause, why, advice });
        let mut terminal = Terminal::new(TestBackend::new(60, 24)).unwrap();
        terminal.draw(|frame| draw(frame, &status, None, PAINT)).unwrap();
        let text = terminal.backend().to_string();
        for part in [
            "│this device  ",
            "what to do: repair it, then resume",
            "replica  redis-6.0.16",
            "▶········ 0/9 gate-before",
        ] {
            assert!(text.contains(part), "{part} is not in\n{text}");
        }
        assert!(!text.contains("BEHIND"), "{text}");
    }

    #[test]
    fn nodes_under_way_are_shown_first() {
        let mut status = upgrading();
        let idle = status.nodes.iter().find(|node| node.id == "n1").unwrap().clone();
        let more = (10..60).map(|number| UpgradeNode { id: format!("a{number}"), ..idle.clone() });
        status.nodes.splice(0..0, more);
        let mut terminal = Terminal::new(TestBackend::new(80, 24)).unwrap();
        terminal.draw(|frame| draw(frame, &status, None, PAINT)).unwrap();
        let text = terminal.backend().to_string();
        for part in ["n2 ", "more nodes: segue upgrade status", "next: n2: stop the server", "journal"] {
            assert!(text.contains(part), "{part} is not in\n{text}");
        }
    }

    #[test]
    fn a_missing_master_is_the_first_line() {
        let mut status = upgrading();
        let first_line = |status: &FullStatus| {
            let mut terminal = Terminal::new(TestBackend::new(80, 24)).unwrap();
            terminal.draw(|frame| draw(frame, status, None, PAINT)).unwrap();
            terminal.backend().to_string().lines().next().unwrap().to_owned()
        };
        assert!(first_line(&status).contains("upgrade 1"));
        status.nodes[0].reachable = false;
        assert!(first_line(&status).contains("[no-master] No master is known"));
    }

    #[test]
    fn a_thousand_nodes_fit_on_a_screen() {
        let mut terminal = Terminal::new(TestBackend::new(80, 30)).unwrap();
        terminal.draw(|frame| draw(frame, &view::tests::troubled(), None, PAINT)).unwrap();
        let text = terminal.backend().to_string();
        for part in ["1000 nodes: 0 upgraded", "│n500", "status --details", "n999 is blocked", "next: n2"] {
            assert!(text.contains(part), "{part} is not in\n{text}");
        }
    }

    #[test]
    fn colors_can_be_turned_off() {
        let mut status = upgrading();
        let transaction = status.transaction.as_mut().unwrap();
        let (cause, why, advice) = ("failed".to_owned(), "no".to_owned(), "repair it".to_owned());
        transaction.paused = Some(PauseStatus { node: Some("n2".to_owned()), cause, why, advice });
        status.nodes.last_mut().unwrap().reachable = false;
        let colored = |colors: bool| {
            let mut terminal = Terminal::new(TestBackend::new(110, 24)).unwrap();
            terminal.draw(|frame| draw(frame, &status, Some("no answer"), Paint { colors })).unwrap();
            let cells = &terminal.backend().buffer().content;
            cells.iter().filter(|cell| (cell.fg, cell.bg) != (Color::Reset, Color::Reset)).count()
        };
        assert!(colored(true) > 0);
        assert_eq!(colored(false), 0);
    }
}
