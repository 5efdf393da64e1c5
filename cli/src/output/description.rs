//! The text of `describe`: indented `Name:  value` lines with aligned values, and tables.

use std::io::Write;

/// Lines of cells, aligned by elastic tabstops: a column is as wide as its widest cell in a run of adjacent lines.
#[derive(Default)]
pub struct Description {
    lines: Vec<Vec<String>>,
}

const GAP: usize = 2;

impl Description {
    /// A line of cells, indented by `level` steps.
    pub fn line<T: Into<String>>(&mut self, level: usize, cells: impl IntoIterator<Item = T>) {
        let mut cells: Vec<String> = cells.into_iter().map(Into::into).collect();
        if let Some(first) = cells.first_mut() {
            first.insert_str(0, &"  ".repeat(level));
        }
        self.lines.push(cells);
    }

    /// `name:  value`
    pub fn field(&mut self, level: usize, name: &str, value: impl Into<String>) {
        self.line(level, [format!("{name}:"), value.into()]);
    }

    /// As [`Self::field`], unless the value is empty.
    pub fn field_if(&mut self, level: usize, name: &str, value: &str) {
        if !value.is_empty() {
            self.field(level, name, value);
        }
    }

    /// `name:` alone; its fields follow.
    pub fn heading(&mut self, level: usize, name: &str) {
        self.line(level, [format!("{name}:")]);
    }

    /// The titles of a table's columns, underlined.
    pub fn titles(&mut self, level: usize, titles: &[&str]) {
        self.line(level, titles.iter().copied());
        self.line(level, titles.iter().map(|title| "-".repeat(title.len())));
    }

    /// Several values under one name, one per line; `<none>` where there are none.
    pub fn values(&mut self, level: usize, name: &str, values: impl IntoIterator<Item = String>) {
        let mut title = format!("{name}:");
        for value in values {
            self.line(level, [std::mem::take(&mut title), value]);
        }
        if !title.is_empty() {
            self.line(level, [title, "<none>".to_owned()]);
        }
    }

    pub fn print(&self, out: &mut dyn Write) -> std::io::Result<()> {
        let widths = self.widths();
        for (cells, widths) in self.lines.iter().zip(widths) {
            let mut line = String::new();
            for (at, cell) in cells.iter().enumerate() {
                line.push_str(cell);
                if let Some(width) = widths.get(at) {
                    line.extend(std::iter::repeat_n(' ', width + GAP - cell.chars().count()));
                }
            }
            writeln!(out, "{}", line.trim_end())?;
        }
        Ok(())
    }

    /// The widths of all cells but the last of each line.
    fn widths(&self) -> Vec<Vec<usize>> {
        let mut widths: Vec<Vec<usize>> =
            self.lines.iter().map(|cells| vec![0; cells.len().saturating_sub(1)]).collect();
        let columns = widths.iter().map(Vec::len).max().unwrap_or(0);
        for column in 0..columns {
            let mut start = 0;
            while start < widths.len() {
                let run = widths[start..].iter().take_while(|cells| cells.len() > column).count();
                let cells = &self.lines[start..start + run];
                let widest = cells.iter().map(|cells| cells[column].chars().count()).max().unwrap_or(0);
                for line in &mut widths[start..start + run] {
                    line[column] = widest;
                }
                start += run.max(1);
            }
        }
        widths
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn neighbouring_values_stand_under_one_another() {
        let mut description = Description::default();
        description.field(0, "Name", "web");
        description.values(0, "Labels", ["a=1".to_owned(), "b=2".to_owned()]);
        description.values(0, "Annotations", []);
        description.heading(0, "Containers");
        description.field(1, "Image", "x");
        let mut out = Vec::new();
        description.print(&mut out).unwrap();
        expect![[r#"
            Name:         web
            Labels:       a=1
                          b=2
            Annotations:  <none>
            Containers:
              Image:  x
        "#]]
        .assert_eq(&String::from_utf8(out).unwrap());
    }
}
