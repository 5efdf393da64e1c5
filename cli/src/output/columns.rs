//! Aligned columns: as wide as their widest cell, three spaces apart.

use std::io::Write;

use super::escaping::escaped;

const GAP: usize = 3;
/// Minimal width of all columns but the last, gap included.
const WIDTH_MIN: usize = 6;

/// Prints aligned rows; widths never shrink between batches (`get -w`).
#[derive(Default)]
pub struct Columns {
    widths: Vec<usize>,
}

impl Columns {
    pub fn print(&mut self, out: &mut dyn Write, rows: &[Vec<String>]) -> std::io::Result<()> {
        // A line feed in a cell would look like another row.
        let shown = |cell: &String| escaped(cell).replace('\n', "\\n");
        let rows: Vec<Vec<String>> = rows.iter().map(|row| row.iter().map(shown).collect()).collect();
        for row in &rows {
            self.widths.resize(self.widths.len().max(row.len()), 0);
            for (width, cell) in self.widths.iter_mut().zip(row) {
                *width = (*width).max(cell.chars().count());
            }
        }
        for row in rows {
            let mut line = String::new();
            for (at, cell) in row.iter().enumerate() {
                line.push_str(cell);
                if at + 1 < row.len() {
                    let width = (self.widths[at] + GAP).max(WIDTH_MIN);
                    line.extend(std::iter::repeat_n(' ', width - cell.chars().count()));
                }
            }
            writeln!(out, "{line}")?;
        }
        Ok(())
    }
}

/// Prints one table.
pub fn print(out: &mut dyn Write, rows: &[Vec<String>]) -> std::io::Result<()> {
    Columns::default().print(out, rows)
}
