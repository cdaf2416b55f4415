//! Results, as text for people or as JSON for the report.

use quorate_measure::Row;

#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct Output {
    /// Print each result as a line of JSON
    #[arg(long)]
    json: bool,
}

impl Output {
    /// Whether to print only results that the report can show.
    pub(crate) const fn is_json(self) -> bool {
        self.json
    }

    /// Prints what people need to know about the results.
    pub(crate) fn explain(self, text: &str) {
        if !self.is_json() {
            println!("{text}");
        }
    }

    pub(crate) fn show(self, row: &Row) {
        if self.json {
            println!("{}", row.to_json());
        } else {
            println!("\n{row}");
        }
    }
}
