//! Renders text tables that fit a standard terminal.

pub(crate) use segue_ops::escape_control;

use crate::wrapping::wrap;

/// Target table width, in characters. A table exceeds it only if its columns can't be narrowed any further.
pub(crate) const WIDTH_MAX: usize = 80;
/// Columns are not narrowed once they are down to this width.
const COLUMN_MIN: usize = 12;
/// Space between two columns.
const GAP: &str = "  ";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Align {
    Left,
    Right,
}

/// Renders a table with two spaces between columns. Cells may span multiple lines. If the table is too wide, its widest columns
/// are wrapped, with continuation lines indented.
pub(crate) fn table<const COLUMNS: usize>(
    headers: [(&str, Align); COLUMNS],
    rows: &[[String; COLUMNS]],
) -> String {
    let mut widths = headers.map(|(header, _)| header.chars().count());
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.split('\n').map(|line| line.chars().count()).fold(*width, usize::max);
        }
    }
    narrow(&mut widths, headers, rows);
    let aligns = headers.map(|(_, align)| align);
    let mut text = line(&headers.map(|(header, _)| header.to_owned()), aligns, widths);
    for row in rows {
        let mut widths_left = widths.iter();
        let mut cells =
            row.each_ref().map(|cell| wrap(cell, *widths_left.next().unwrap_or(&WIDTH_MAX)).into_iter());
        while cells.iter().any(|lines| lines.len() > 0) {
            let next = cells.each_mut().map(|lines| lines.next().unwrap_or_default());
            text.push_str(&line(&next, aligns, widths));
        }
    }
    text
}

/// Repeatedly shrinks the widest text column to its next wrap point until the table fits. Numeric columns are never wrapped.
fn narrow<const COLUMNS: usize>(
    widths: &mut [usize; COLUMNS],
    headers: [(&str, Align); COLUMNS],
    rows: &[[String; COLUMNS]],
) {
    let gaps = GAP.len() * COLUMNS.saturating_sub(1);
    while widths.iter().sum::<usize>() + gaps > WIDTH_MAX {
        let columns = widths.iter_mut().zip(headers).enumerate();
        let can_shrink = |(_, (width, (header, align))): &(usize, (&mut usize, (&str, Align)))| {
            *align == Align::Left && **width > COLUMN_MIN.max(header.chars().count())
        };
        // The first of several with the same width.
        let widest = columns.filter(can_shrink).rev().max_by_key(|(_, (width, _))| **width);
        let Some((at, (width, (header, _)))) = widest else { return };
        let cells = rows.iter().filter_map(|row| row.get(at));
        let lines = cells.flat_map(|cell| wrap(cell, *width - 1)).map(|line| line.chars().count());
        *width = lines.fold(header.chars().count(), usize::max);
    }
}

fn line<const COLUMNS: usize>(
    cells: &[String; COLUMNS],
    aligns: [Align; COLUMNS],
    widths: [usize; COLUMNS],
) -> String {
    let padded: Vec<String> = cells
        .iter()
        .zip(aligns)
        .zip(widths)
        .map(|((cell, align), width)| match align {
            Align::Left => format!("{cell:<width$}"),
            Align::Right => format!("{cell:>width$}"),
        })
        .collect();
    format!("{}\n", padded.join(GAP).trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let rows = [["a→b".to_owned(), "1".to_owned()], ["c".to_owned(), "12345".to_owned()]];
        assert_eq!(
            table([("END", Align::Left), ("N", Align::Right)], &rows),
            "END      N\na→b      1\nc    12345\n"
        );
    }

    #[test]
    fn a_wide_table_is_wrapped_between_words() {
        let headers = [("N", Align::Right), ("NODE", Align::Left), ("ACTION", Align::Left)];
        let long = "pause writes, let the node catch up and become master, and tell every Sentinel of it";
        let rows = [
            ["1".to_owned(), "n1\n→ n2".to_owned(), long.to_owned()],
            ["2".to_owned(), "n3".to_owned(), "x".repeat(80)],
        ];
        let text = table(headers, &rows);
        let expected = format!(
            "N  NODE  ACTION\n\
             1  n1    pause writes, let the node catch up and become master, and tell every\n   \
                → n2    Sentinel of it\n\
             2  n3    {}\n           {}\n",
            "x".repeat(71),
            "x".repeat(9)
        );
        assert_eq!(text, expected);
        assert!(text.lines().all(|line| line.chars().count() <= WIDTH_MAX), "{text}");
    }
}
