//! The live view's state and layout: which panels go where, and what the keys do.

mod grid;

use super::merge::Overview;
use super::panels::{PANEL_COUNT, Panel, Tone, alarm_notice, panels, scope};
use cli::format::duration_text;
use ratatui::buffer::Buffer;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::layout::Rect;
use ratatui::style::{Color, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, Borders, Widget};
use std::ops::ControlFlow;
use std::time::Duration;

/// What is shown, and how.
pub(super) struct Screen {
    overview: Overview,
    interval: Duration,
    is_cluster: bool,
    has_color: bool,
    is_paused: bool,
    is_enlarged: bool,
    selected: usize,
    /// The first row shown of the selected panel.
    scroll: usize,
}

impl Screen {
    pub(super) fn new(interval: Duration, is_cluster: bool, has_color: bool) -> Self {
        let overview = Overview::default();
        Self {
            overview,
            interval,
            is_cluster,
            has_color,
            is_paused: false,
            is_enlarged: false,
            selected: 1,
            scroll: 0,
        }
    }

    /// Whether all members are to be asked.
    pub(super) fn is_cluster(&self) -> bool {
        self.is_cluster
    }

    /// Replaces the figures, unless paused.
    pub(super) fn show(&mut self, overview: Overview) {
        if !self.is_paused {
            self.overview = overview;
        }
    }

    /// Breaks if the key quits.
    pub(super) fn press(&mut self, key: KeyEvent) -> ControlFlow<()> {
        let before = self.selected;
        match key.code {
            // Raw mode turns off the signal.
            KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => {
                return ControlFlow::Break(());
            }
            KeyCode::Char('q' | 'Q') => return ControlFlow::Break(()),
            KeyCode::Char('p' | ' ') => self.is_paused ^= true,
            KeyCode::Char('c') => self.is_cluster ^= true,
            KeyCode::Tab | KeyCode::Right => self.selected = (before + 1) % PANEL_COUNT,
            KeyCode::BackTab | KeyCode::Left => self.selected = (before + PANEL_COUNT - 1) % PANEL_COUNT,
            KeyCode::Enter => self.is_enlarged ^= true,
            KeyCode::Esc => self.is_enlarged = false,
            KeyCode::Char(digit @ '1'..='6') => {
                self.selected = digit as usize - '1' as usize;
                self.is_enlarged = !self.is_enlarged || self.selected != before;
            }
            KeyCode::Down | KeyCode::Char('j') => self.scroll += 1,
            KeyCode::Up | KeyCode::Char('k') => self.scroll = self.scroll.saturating_sub(1),
            KeyCode::PageDown => self.scroll += PAGE_ROWS,
            KeyCode::PageUp => self.scroll = self.scroll.saturating_sub(PAGE_ROWS),
            _ => {}
        }
        if self.selected != before {
            self.scroll = 0;
        }
        ControlFlow::Continue(())
    }

    /// Fills `buffer`, of any size.
    pub(super) fn draw(&mut self, buffer: &mut Buffer) {
        let mut rest = buffer.area;
        self.header().render(take_rows(&mut rest, 1), buffer);
        // One row of one panel comes before the keys, and those before the problems.
        let spare = rest.height.saturating_sub(PANEL_HEIGHT_MIN);
        for problem in self.problems().iter().take(spare.saturating_sub(1).div_ceil(6).into()) {
            problem.render(take_rows(&mut rest, 1), buffer);
        }
        let body_height = rest.height - spare.min(1);
        let body = take_rows(&mut rest, body_height);
        self.keys(rest.width).render(rest, buffer);
        let panels = panels(&self.overview);
        for (index, area) in self.layout(body, &panels).into_iter().filter(|(_, area)| !area.is_empty()) {
            self.draw_panel(index, &panels[index], area, buffer);
        }
    }

    fn header(&self) -> Line<'static> {
        let mut spans = Vec::new();
        if self.is_paused {
            spans.extend([Span::styled(" PAUSED ", self.style(Tone::Warning).reversed()), Span::raw(" ")]);
        }
        if self.overview.has_leader == Some(false) {
            spans.extend([Span::styled(" NO LEADER ", self.style(Tone::Bad).reversed()), Span::raw(" ")]);
        }
        let is_connecting = self.overview.endpoints.is_empty();
        let text =
            if is_connecting { "Connecting…".to_owned() } else { scope(&self.overview, "press c for all") };
        spans.push(Span::styled(text, Style::new().bold()));
        spans.push(Span::styled(format!("  every {}", duration_text(self.interval)), Style::new().dim()));
        Line::from(spans)
    }

    fn problems(&self) -> Vec<Line<'static>> {
        let notice = alarm_notice(&self.overview).map(|text| Line::styled(text, self.style(Tone::Bad)));
        let mut lines = Vec::from_iter(notice);
        for row in &self.overview.endpoints {
            let (text, tone) = match &row.error {
                Some(error) => (error.as_str(), Tone::Bad),
                None if row.is_late => ("waiting for a response", Tone::Warning),
                None => continue,
            };
            lines.push(Line::styled(format!("{}: {text}", row.endpoint), self.style(tone)));
        }
        lines
    }

    /// As many as fit.
    fn keys(&self, width: u16) -> Line<'static> {
        let keys = [
            ("q", "quit"),
            ("Tab", "panel"),
            ("Enter", if self.is_enlarged { "back" } else { "enlarge" }),
            ("↑↓", "scroll"),
            ("p", if self.is_paused { "resume" } else { "pause" }),
            ("c", if self.is_cluster { "given endpoints" } else { "whole cluster" }),
        ];
        let mut line = Line::default();
        for (key, action) in keys {
            let spans = [
                Span::styled(key, Style::new().bold()),
                Span::styled(format!(" {action}  "), Style::new().dim()),
            ];
            if line.width() + spans.iter().map(Span::width).sum::<usize>() > usize::from(width) + 2 {
                break;
            }
            line.spans.extend(spans);
        }
        line
    }

    /// All panels if they fit, else the members and the selected one, else only that.
    fn layout(&self, body: Rect, panels: &[Panel; PANEL_COUNT]) -> Vec<(usize, Rect)> {
        let needs = |index: usize| u16::try_from(panels[index].rows.len().max(1) + 2).unwrap_or(u16::MAX);
        let mut rest = body;
        let members = take_rows(&mut rest, needs(0).min(body.height / 2));
        if self.is_enlarged || members.height < PANEL_HEIGHT_MIN {
            return vec![(self.selected, body)];
        }
        if rest.width < GRID_WIDTH_MIN || rest.height < 3 * PANEL_HEIGHT_MIN {
            return vec![(0, members), (self.selected.max(1), rest)];
        }
        // Each band gets its minimum, then rows in turn while it has use for them.
        let wanted = [needs(1), needs(2).max(needs(3)), needs(4).max(needs(5))];
        let mut heights = [PANEL_HEIGHT_MIN; 3];
        for _ in 3 * PANEL_HEIGHT_MIN..rest.height {
            let band = (0..3).min_by_key(|band| (heights[*band] >= wanted[*band], heights[*band]));
            heights[band.unwrap_or(0)] += 1;
        }
        let mut areas = vec![(0, members), (1, take_rows(&mut rest, heights[0]))];
        for (left, height) in [(2, heights[1]), (4, heights[2])] {
            let band = take_rows(&mut rest, height);
            let width = (band.width - 2) / 2;
            areas.extend([
                (left, Rect { width, ..band }),
                (left + 1, Rect { x: band.right() - width, width, ..band }),
            ]);
        }
        areas
    }

    fn draw_panel(&mut self, index: usize, panel: &Panel, area: Rect, buffer: &mut Buffer) {
        let visible = usize::from(area.height.saturating_sub(2));
        let is_selected = index == self.selected;
        if is_selected {
            self.scroll = self.scroll.min(panel.rows.len().saturating_sub(visible));
        }
        let first = if is_selected { self.scroll } else { 0 };
        let accent = if self.has_color { Style::new().fg(Color::Cyan).bold() } else { Style::new().bold() };
        let title = Span::styled(
            format!(" {} {} ", index + 1, panel.title),
            if is_selected { accent.reversed() } else { accent },
        );
        let mut title = Line::from(title);
        if visible > 0 && panel.rows.len() > visible {
            title.push_span(format!(" {}-{} of {} ", first + 1, first + visible, panel.rows.len()));
        }
        let block = Block::new()
            .borders(Borders::TOP)
            .border_style(Style::new().dim())
            .title_style(Style::new().not_dim());
        let inner = block.inner(area);
        block.title(title).render(area, buffer);
        let draw = if self.is_enlarged { grid::draw_wrapped } else { grid::draw };
        draw(panel, first, inner, buffer, &|tone| self.style(tone));
    }

    fn style(&self, tone: Tone) -> Style {
        let (color, style) = match tone {
            Tone::Plain => return Style::new(),
            // Frozen figures must not look healthy.
            Tone::Good if self.is_paused => return Style::new(),
            Tone::Good => (Color::Green, Style::new()),
            Tone::Warning => (Color::Yellow, Style::new().bold()),
            Tone::Bad => (Color::Red, Style::new().bold()),
        };
        if self.has_color { style.fg(color) } else { style }
    }
}

/// Splits up to `count` rows off the top of `area`.
fn take_rows(area: &mut Rect, count: u16) -> Rect {
    let taken = Rect { height: count.min(area.height), ..*area };
    *area = Rect { y: taken.bottom(), height: area.height - taken.height, ..*area };
    taken
}

/// Title, headers and one row.
const PANEL_HEIGHT_MIN: u16 = 3;
/// From where two panels fit side by side.
const GRID_WIDTH_MIN: u16 = 72;
const PAGE_ROWS: usize = 10;

#[cfg(test)]
mod tests {
    use super::super::fixtures::{failed, loaded, overview, read};
    use super::*;
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;

    fn screen(name: &str, has_color: bool) -> Screen {
        let mut report = loaded(name);
        (report.members[2].vitals, report.members[2].lag_entries) = (None, None);
        report.members[1].alarms = vec!["NOSPACE".to_owned()];
        let mut screen = Screen::new(Duration::from_secs(2), false, has_color);
        screen.show(overview(&[read(report), failed("m3:2379", &format!("{name} refused"))]));
        screen
    }

    fn drawn(screen: &mut Screen, width: u16, height: u16) -> Buffer {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal.draw(|frame| screen.draw(frame.buffer_mut())).unwrap();
        terminal.backend().buffer().clone()
    }

    fn text(screen: &mut Screen, width: u16, height: u16) -> String {
        let line = |cells: &[ratatui::buffer::Cell]| {
            cells.iter().map(|cell| cell.symbol()).collect::<String>().trim_end().to_owned() + "\n"
        };
        drawn(screen, width, height).content.chunks(width.into()).map(line).collect()
    }

    fn press(screen: &mut Screen, keys: &[KeyCode]) {
        keys.iter().for_each(|key| assert!(screen.press((*key).into()).is_continue()));
    }

    #[test]
    fn all_panels_fit_80_by_24() {
        let shown = text(&mut screen("app", true), 80, 24);
        assert!(shown == include_str!("screen/80x24.txt"), "\n{shown}");
    }

    #[test]
    fn the_enlarged_members_show_every_column_in_80_by_24() {
        let mut screen = screen("app", true);
        press(&mut screen, &[KeyCode::Char('1')]);
        let shown = text(&mut screen, 80, 24);
        for column in panels(&screen.overview)[0].columns {
            assert!(shown.contains(column.header), "{}: {shown}", column.header);
        }
    }

    #[test]
    fn hostile_names_stay_text() {
        let mut screen = screen("\x1b[2J\u{9b}\u{202e}\n", true);
        for digit in '2'..='6' {
            press(&mut screen, &[KeyCode::Char(digit)]);
            let shown = text(&mut screen, 200, 12);
            // Once in the error and once in the row.
            assert!(shown.matches(r"\x1b[2J\xc2\x9b\xe2\x80\xae\x0a").count() >= 2, "{shown}");
            assert!(!shown.contains(['\x1b', '\u{9b}', '\u{202e}']), "{shown}");
        }
    }

    #[test]
    fn any_size_is_drawn() {
        let mut screen = screen(&"中e\u{301}👩‍🚀".repeat(4), true);
        for height in [0, 1, 2, 3, 4, 5, 8, 9, 16, 17, 20] {
            for width in [0, 1, 2, 7, 20, 71, 72] {
                press(&mut screen, &[KeyCode::Tab, KeyCode::PageDown]);
                let buffer = drawn(&mut screen, width, height);
                assert_eq!(
                    buffer.content.first().map(|cell| cell.symbol()),
                    (width * height > 0).then_some("C")
                );
            }
        }
    }

    #[test]
    fn a_small_terminal_shows_the_selected_panel() {
        let mut screen = screen("app", true);
        let shown = text(&mut screen, 40, 14);
        assert!(
            shown.contains("NOSPACE") && shown.contains("app-client0") && !shown.contains("Largest"),
            "{shown}"
        );
        press(&mut screen, &[KeyCode::Tab]);
        assert!(text(&mut screen, 30, 4).contains("app/key0"));
    }

    #[test]
    fn keys_enlarge_scroll_pause_and_quit() {
        let mut screen = screen("app", true);
        press(&mut screen, &[KeyCode::Char('3'), KeyCode::PageDown, KeyCode::PageDown]);
        let shown = text(&mut screen, 80, 24);
        assert!(
            shown.contains("13-30 of 30") && shown.contains("app/key29") && !shown.contains("Members"),
            "{shown}"
        );
        press(&mut screen, &[KeyCode::Up, KeyCode::Char('p')]);
        screen.show(Overview::default());
        let shown = text(&mut screen, 80, 24);
        assert!(shown.contains("PAUSED") && shown.contains("12-29 of 30"), "{shown}");
        press(&mut screen, &[KeyCode::Esc, KeyCode::Char('c')]);
        assert!(screen.is_cluster() && text(&mut screen, 80, 24).contains("Members"));
        assert!(screen.press(KeyCode::Char('q').into()).is_break());
        assert!(screen.press(KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL)).is_break());
    }

    #[test]
    fn without_color_no_cell_has_one() {
        let is_colored = |has_color| {
            let buffer = drawn(&mut screen("app", has_color), 80, 24);
            buffer.content.iter().any(|cell| (cell.fg, cell.bg) != (Color::Reset, Color::Reset))
        };
        assert!(is_colored(true) && !is_colored(false));
    }

    #[test]
    fn a_paused_view_has_nothing_green() {
        let mut screen = screen("app", true);
        let has_green =
            |screen: &mut Screen| drawn(screen, 80, 24).content.iter().any(|cell| cell.fg == Color::Green);
        assert!(has_green(&mut screen));
        press(&mut screen, &[KeyCode::Char('p')]);
        assert!(!has_green(&mut screen));
    }

    #[test]
    fn long_names_keep_their_ends() {
        let shown = text(&mut screen(&"e\u{301}".repeat(90), true), 80, 24);
        assert!(shown.contains("e\u{301}-client1 ") && shown.contains("e\u{301}…e\u{301}"), "{shown}");
    }
}
