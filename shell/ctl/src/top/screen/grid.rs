//! Fits the columns of a panel into a width.

use super::super::panels::{Panel, Tone};
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Span;
use ratatui::widgets::Widget;

/// Draws the headers and the rows from `first` on, in the columns that fit.
pub(super) fn draw(
    panel: &Panel,
    first: usize,
    area: Rect,
    buffer: &mut Buffer,
    style: &dyn Fn(Tone) -> Style,
) {
    let all: Vec<_> = (0..panel.columns.len()).collect();
    draw_columns(panel, &all, first, area, buffer, style);
}

/// As [`draw`]. While there is room below, the columns that did not fit follow there, after a copy of the first.
pub(super) fn draw_wrapped(
    panel: &Panel,
    first: usize,
    mut area: Rect,
    buffer: &mut Buffer,
    style: &dyn Fn(Tone) -> Style,
) {
    let mut wanted: Vec<_> = (0..panel.columns.len()).collect();
    // With the headers and an empty line.
    let height = u16::try_from(panel.rows.len() + 2).unwrap_or(u16::MAX);
    loop {
        let drawn = draw_columns(panel, &wanted, first, area, buffer, style);
        wanted.retain(|index| *index == 0 || !drawn.contains(index));
        if wanted.len() < 2 || drawn.len() < 2 || area.height.saturating_add(1) / 2 < height {
            return;
        }
        area = Rect { y: area.y + height, height: area.height - height, ..area };
    }
}

/// Draws those of the `wanted` columns that fit, and returns them.
fn draw_columns(
    panel: &Panel,
    wanted: &[usize],
    first: usize,
    area: Rect,
    buffer: &mut Buffer,
    style: &dyn Fn(Tone) -> Style,
) -> Vec<usize> {
    if panel.rows.is_empty() {
        Span::styled(panel.if_empty, Style::new().dim()).render(area, buffer);
        return Vec::new();
    }
    let (columns, gap) = fit(panel, wanted, area.width.into());
    let mut x = usize::from(area.x);
    for &(index, width) in &columns {
        let column = &panel.columns[index];
        let header = Span::styled(column.header, Style::new().dim());
        let cells =
            panel.rows.iter().skip(first).map(|row| Span::styled(&*row[index].text, style(row[index].tone)));
        let (left, right) = (x, (x + width).min(area.right().into()));
        for (span, y) in std::iter::once(header).chain(cells).zip(area.top()..area.bottom()) {
            if left < right {
                draw_cell(
                    &span,
                    column.is_number,
                    Rect::new(left as u16, y, (right - left) as u16, 1),
                    buffer,
                );
            }
        }
        x += width + gap;
    }
    columns.into_iter().map(|(index, _)| index).collect()
}

fn draw_cell(span: &Span<'_>, is_number: bool, area: Rect, buffer: &mut Buffer) {
    let (width, room) = (span.width(), usize::from(area.width));
    if width > room {
        // Long names often differ only at their ends.
        let graphemes: Vec<_> = span.styled_graphemes(span.style).map(|it| it.symbol).collect();
        let (mut start, mut end_width) = (graphemes.len(), 0);
        while start > 0 && end_width + Span::raw(graphemes[start - 1]).width() <= room / 2 {
            start -= 1;
            end_width += Span::raw(graphemes[start]).width();
        }
        let (x, y) = buffer.set_stringn(area.x, area.y, &span.content, room - 1 - end_width, span.style);
        buffer.set_stringn(x, y, format!("…{}", graphemes[start..].concat()), 1 + end_width, span.style);
    } else {
        let indent = if is_number { room - width } else { 0 };
        buffer.set_stringn(area.x + indent as u16, area.y, &span.content, room - indent, span.style);
    }
}

/// The index and width of each `wanted` column that fits into `room`, and the gap between them.
fn fit(panel: &Panel, wanted: &[usize], room: usize) -> (Vec<(usize, usize)>, usize) {
    let is_number = |index: usize| panel.columns[index].is_number;
    let natural = |index: usize| {
        let widest = panel.rows.iter().map(|row| Span::raw(&*row[index].text).width()).max().unwrap_or(0);
        widest.max(panel.columns[index].header.len())
    };
    let total = |columns: &[(usize, usize)]| columns.iter().map(|(_, width)| width + 1).sum::<usize>() - 1;
    let shortest = |(index, width): &(usize, usize)| {
        (*index, if is_number(*index) { *width } else { TEXT_WIDTH_MIN.min(*width) })
    };
    let mut columns: Vec<_> = wanted.iter().map(|&index| (index, natural(index).min(room.max(1)))).collect();
    while total(&columns.iter().map(shortest).collect::<Vec<_>>()) > room {
        let optional = (0..columns.len())
            .map(|at| (panel.columns[columns[at].0].rank, at))
            .filter(|(rank, _)| *rank > 0);
        let Some((_, at)) = optional.max() else { break };
        columns.remove(at);
    }
    while total(&columns) > room {
        let texts = columns.iter_mut().filter(|(index, width)| !is_number(*index) && *width > 1);
        let Some((_, width)) = texts.max_by_key(|(_, width)| *width) else { break };
        *width -= 1;
    }
    let spare = room.saturating_sub(total(&columns)) / columns.len().saturating_sub(1).max(1);
    (columns, (1 + spare).min(GAP_MAX))
}

/// Text is shortened to this before a column is dropped.
const TEXT_WIDTH_MIN: usize = 18;
const GAP_MAX: usize = 3;
