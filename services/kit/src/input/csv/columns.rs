//! Makes a record of a row. Cells stay text: 007, 1.234 and 01/02/2026 have no certain meaning.

use std::collections::HashSet;

use super::{Key, rows::Row};
use crate::output::json_text;

/// How many names a message lists.
const LISTED_NAMES: usize = 10;

pub(super) struct Columns {
    /// A column without a name must be empty. Spreadsheets save those around a table.
    names: Vec<String>,
    key: Key,
    key_column: Option<usize>,
    is_first_row: bool,
}

impl Columns {
    /// Without `names`, the first row has them.
    pub fn new(names: Vec<String>, key: Key) -> Self {
        Self { names, key, key_column: None, is_first_row: true }
    }

    /// The record in JSON; `None` for the row that names the columns.
    pub fn record(&mut self, row: &Row<'_>) -> Result<Option<String>, String> {
        if matches!(self.key, Key::FirstCell(_)) {
            let value = match row.cells.len() {
                1 => return Err("it lacks the key separator".to_owned()),
                2 => quoted(&row.cells[1]),
                _ => quoted(&String::from_utf8_lossy(row.after_first_cell())),
            };
            return Self::keyed(row, 0, &value).map(Some);
        }
        if std::mem::take(&mut self.is_first_row) {
            let has_names = self.names.is_empty();
            if has_names {
                self.names = row.cells.iter().map(str::to_owned).collect();
            }
            self.check_names()?;
            if has_names {
                return Ok(None);
            }
        }
        let value = self.object(row)?;
        match self.key_column {
            Some(column) => Self::keyed(row, column, &value).map(Some),
            None => Ok(Some(format!("{{\"value\":{value}}}"))),
        }
    }

    fn check_names(&mut self) -> Result<(), String> {
        self.names = self.names.iter().map(|name| name.trim().to_owned()).collect();
        while self.names.pop_if(|name| name.is_empty()).is_some() {}
        let mut seen = HashSet::new();
        if let Some(name) = self.names.iter().find(|name| !name.is_empty() && !seen.insert(*name)) {
            return Err(format!("two columns are named {name:?}"));
        }
        let Key::Column(wanted) = &self.key else { return Ok(()) };
        let is_similar = |at: &usize| self.names[*at].to_lowercase() == wanted.to_lowercase();
        let similar: Vec<usize> = (0..self.names.len()).filter(is_similar).collect();
        let column = match similar[..] {
            [only] => Some(only),
            _ => self.names.iter().position(|name| name == wanted),
        };
        let column = column.ok_or_else(|| {
            format!(
                "there is no column {wanted:?}, only {}; if this line is a title, use --skip-lines, \
                 and if it is data, --columns",
                self.listed()
            )
        })?;
        self.key_column = Some(column);
        Ok(())
    }

    fn object(&self, row: &Row<'_>) -> Result<String, String> {
        if row.cells.len() < self.names.len() {
            return Err(format!("it has only {} of {} cells", row.cells.len(), self.names.len()));
        }
        let mut fields = Vec::with_capacity(self.names.len());
        for (column, cell) in row.cells.iter().enumerate() {
            match self.names.get(column).filter(|name| !name.is_empty()) {
                Some(name) => fields.push(format!("{}:{}", quoted(name), quoted(cell))),
                None if cell.trim().is_empty() => {}
                None => {
                    return Err(format!(
                        "cell {} is in none of the columns {}; put a cell with a delimiter in \
                         quotes, skip a title with --skip-lines, or name all columns",
                        column + 1,
                        self.listed()
                    ));
                }
            }
        }
        Ok(format!("{{{}}}", fields.join(",")))
    }

    fn keyed(row: &Row<'_>, column: usize, value: &str) -> Result<String, String> {
        let key = &row.cells[column];
        if key.trim().is_empty() {
            return Err(format!("the key in cell {} is empty", column + 1));
        }
        Ok(format!("{{\"key\":{},\"value\":{value}}}", quoted(key)))
    }

    fn listed(&self) -> String {
        let names = self.names.iter().filter(|name| !name.is_empty());
        let names: Vec<_> = names.map(|name| format!("{name:?}")).collect();
        match names.len().checked_sub(LISTED_NAMES) {
            Some(more @ 1..) => format!("{} and {more} more", names[..LISTED_NAMES].join(", ")),
            _ => names.join(", "),
        }
    }
}

fn quoted(text: &str) -> String {
    json_text(&text, false)
}
