//! Draws the [`State`]. Pure.
//!
//! All text takes the way of [`put`]: the buffer leaves out what is no text, so that nothing in it can command the
//! terminal.

use model::table::span;
use ratatui::{
    Frame,
    buffer::Buffer,
    layout::Rect,
    style::{Color, Modifier, Style},
};

use super::{
    chooser::Chooser,
    document::{Document, DocumentKind},
    item::{Health, Tab},
    state::{Connection, State},
    table::Subset,
    text::width_of,
};

/// Columns between cells.
const GAP: usize = 2;
/// Columns that a cell gets if the terminal is narrow; more only if the others leave room.
const CELL_MAX: usize = 40;

const TITLE: Style = Style::new().add_modifier(Modifier::REVERSED);
const HEADING: Style = Style::new().add_modifier(Modifier::BOLD);
const SELECTED: Style = Style::new().add_modifier(Modifier::REVERSED);
const DIM: Style = Style::new().add_modifier(Modifier::DIM);
const FAILING: Style = Style::new().fg(Color::Red);
const PROGRESSING: Style = Style::new().fg(Color::Yellow);

pub fn draw(frame: &mut Frame<'_>, state: &State) {
    let buffer = frame.buffer_mut();
    draw_title(buffer, state);
    let typed = if let Some(chooser) = &state.chooser {
        draw_chooser(buffer, chooser, state);
        Some((chooser.title.as_str(), chooser.typed.as_str()))
    } else if let Some(document) = &state.document {
        draw_document(buffer, document, state);
        Some(("Filter", document.filter.as_str()))
    } else {
        draw_tabs(buffer, state);
        draw_table(buffer, state);
        Some(("Filter", state.table().filter.as_str()))
    };
    let is_typing = state.is_filtering || state.chooser.is_some();
    let last = buffer.area.height.saturating_sub(1);
    match typed.filter(|(_, typed)| is_typing || !typed.is_empty()) {
        Some((title, typed)) if state.message.is_empty() => {
            let end = put(buffer, 0, last, &format!("{title}: {typed}"), HEADING);
            if is_typing {
                frame.set_cursor_position((end, last));
            }
        }
        _ if state.message.is_empty() => _ = put(buffer, 0, last, keys(state), DIM),
        _ => _ = put(buffer, 0, last, &state.message, HEADING),
    }
}

/// Writes a text, as far as it fits. Returns the column behind it.
fn put(buffer: &mut Buffer, column: u16, line: u16, text: &str, style: Style) -> u16 {
    if column >= buffer.area.width || line >= buffer.area.height {
        return column;
    }
    buffer.set_stringn(column, line, text, (buffer.area.width - column).into(), style).0
}

/// Fills a line with a style.
fn paint(buffer: &mut Buffer, line: u16, style: Style) {
    buffer.set_style(Rect::new(0, line, buffer.area.width, 1), style);
}

fn draw_title(buffer: &mut Buffer, state: &State) {
    let connection = match state.connection {
        Connection::Reading => "reading".to_owned(),
        Connection::Live => "live".to_owned(),
        Connection::LostAt(since) => {
            format!("CONNECTION LOST {} ago, reconnecting", span(state.now.saturating_sub(since)))
        }
    };
    let end = put(buffer, 0, 0, &format!(" {connection}  {}  {} ", state.namespace_title(), state.cluster), TITLE);
    paint(buffer, 0, TITLE);
    if let Connection::LostAt(_) = state.connection {
        buffer.set_style(Rect::new(0, 0, end, 1), FAILING);
    }
}

fn draw_tabs(buffer: &mut Buffer, state: &State) {
    let mut column = 1;
    for (at, tab) in Tab::ALL.into_iter().enumerate() {
        let (count, failing) = state.table_of(tab).counts();
        let style = if tab == state.tab { HEADING.add_modifier(Modifier::UNDERLINED) } else { Style::new() };
        column = put(buffer, column, 1, &format!("{} {} {count}", at + 1, tab.title()), style);
        if failing > 0 {
            column = put(buffer, column, 1, &format!(" !{failing}"), FAILING);
        }
        column += 3;
    }
    let failing = state.table().is_failing_only.then(|| "only failing".to_owned());
    let parts: Vec<String> = state.table().subset.iter().map(Subset::title).chain(failing).collect();
    put(buffer, column, 1, &parts.join(", "), HEADING);
}

fn draw_table(buffer: &mut Buffer, state: &State) {
    let with_namespace = state.namespace.is_empty() && state.tab != Tab::Nodes;
    let namespace = with_namespace.then_some(("NAMESPACE", 2));
    let columns = state.tab.columns().iter().map(|column| (column.title, column.rank));
    let columns: Vec<(&str, u8)> = namespace.into_iter().chain(columns).collect();
    let rows: Vec<(Vec<String>, Style)> = state
        .visible()
        .map(|(key, row, is_selected)| {
            let namespace = with_namespace.then(|| key.namespace.clone());
            let style = style_of(row.health);
            let style = if is_selected { style.patch(SELECTED) } else { style };
            (namespace.into_iter().chain(state.cells(row)).collect(), style)
        })
        .collect();
    let widths = widths(&columns, &rows, buffer.area.width.into());
    let mut draw_row = |line: u16, cells: &[&str], style: Style| {
        let mut column = 0;
        for (text, width) in cells.iter().zip(&widths).filter(|(_, width)| **width > 0) {
            let room = usize::from(buffer.area.width.saturating_sub(column)).min(*width);
            if room > 0 && line < buffer.area.height {
                buffer.set_stringn(column, line, text, room, style);
            }
            column = column.saturating_add(u16::try_from(width + GAP).unwrap_or(u16::MAX));
        }
    };
    draw_row(2, &columns.iter().map(|(title, _)| *title).collect::<Vec<_>>(), HEADING);
    for (line, (cells, style)) in (3..).zip(&rows) {
        draw_row(line, &cells.iter().map(String::as_str).collect::<Vec<_>>(), *style);
    }
    for (line, (_, style)) in (3..).zip(&rows) {
        if style.add_modifier.contains(Modifier::REVERSED) {
            paint(buffer, line, SELECTED);
        }
    }
    if rows.is_empty() {
        let text = match state.connection {
            Connection::Reading => "Loading cluster data",
            _ if !state.table().filter.is_empty() => "Nothing matches the filter: press Esc to clear it",
            _ if state.table().is_failing_only => "No failures: press Esc to show all",
            _ => "No objects found",
        };
        put(buffer, 0, 3, text, DIM);
    }
}

/// The width of each column; 0 for those that are left out.
fn widths(columns: &[(&str, u8)], rows: &[(Vec<String>, Style)], room: usize) -> Vec<usize> {
    let widest = |at: usize| rows.iter().filter_map(|(cells, _)| cells.get(at)).map(|cell| width_of(cell)).max();
    let wanted: Vec<usize> =
        columns.iter().enumerate().map(|(at, (title, _))| title.len().max(widest(at).unwrap_or_default())).collect();
    let mut widths: Vec<usize> = wanted.iter().map(|width| (*width).min(CELL_MAX)).collect();
    let used = |widths: &[usize]| {
        let shown = widths.iter().filter(|width| **width > 0);
        shown.map(|width| width + GAP).sum::<usize>().saturating_sub(GAP)
    };
    while used(&widths) > room {
        let shown = columns.iter().enumerate().filter(|(at, (_, rank))| widths[*at] > 0 && *rank > 0);
        let Some((at, _)) = shown.max_by_key(|(_, (_, rank))| *rank) else { break };
        widths[at] = 0;
    }
    // Long texts take what is left.
    for (width, wanted) in
        widths.clone().into_iter().enumerate().filter(|(_, width)| *width > 0).map(|(at, _)| (at, wanted[at]))
    {
        let left = room.saturating_sub(used(&widths));
        widths[width] = wanted.min(widths[width] + left);
    }
    widths
}

fn style_of(health: Health) -> Style {
    match health {
        Health::Healthy => Style::new(),
        Health::Progressing => PROGRESSING,
        Health::Failing => FAILING,
        Health::Finished => DIM,
    }
}

fn draw_document(buffer: &mut Buffer, document: &Document, state: &State) {
    put(buffer, 1, 1, &document.title, HEADING);
    let visible = document.visible(state.width.into(), state.document_height());
    for (line, (whole, part)) in (2..).zip(visible) {
        let is_heading = whole.ends_with(':') && !whole.starts_with(' ');
        let style = match document.kind {
            DocumentKind::Details if whole.starts_with("! ") => FAILING,
            DocumentKind::Details if is_heading => HEADING,
            _ => Style::new(),
        };
        put(buffer, 0, line, part, style);
    }
}

fn draw_chooser(buffer: &mut Buffer, chooser: &Chooser, state: &State) {
    put(buffer, 1, 1, &chooser.title, HEADING);
    for (line, (option, is_selected)) in (2..).zip(chooser.visible(state.document_height())) {
        put(buffer, 1, line, option, if is_selected { SELECTED } else { Style::new() });
    }
}

/// The keys that most people need here.
fn keys(state: &State) -> &'static str {
    match &state.document {
        Some(Document { kind: DocumentKind::Logs { .. }, .. }) => {
            "Esc back  / filter  p previous  w why  s shell  ? all keys"
        }
        Some(Document { kind: DocumentKind::Help, .. }) => "Esc back",
        Some(Document { kind: DocumentKind::List, .. }) => "Esc back  / filter  : change kind or reload",
        Some(_) => "Esc back  / filter  w why  l logs  s shell  y YAML  ? all keys",
        None => "Enter why  l logs  s shell  y YAML  p pods  n namespace  / filter  ! failing  ? keys  q quit",
    }
}
