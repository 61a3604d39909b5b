//! `cargo bench-chart`: draws `docs/performance.svg` from the first table of `docs/performance.md`, so that the two can't disagree.

use std::fs;

use anyhow::{Context, Result, bail};

const WIDTH: u32 = 760;
const ROW_HEIGHT: u32 = 56;
const TOP: u32 = 36;
const MARGIN: u32 = 16;
/// Length of the longer bar of each row. The rest of the width is for its label.
const BAR_LENGTH_MAX: f64 = 380.0;
const SEGUE_COLOUR: &str = "#0b5c9e";
const CONTROL_COLOUR: &str = "#b4bcc6";

struct Row<'a> {
    measure: &'a str,
    with_segue: &'a str,
    control: &'a str,
    ratio: f64,
}

fn main() -> Result<()> {
    let docs = segue_lab::workspace().join("docs");
    let page = fs::read_to_string(docs.join("performance.md"))?;
    let is_row = |line: &&str| line.starts_with('|');
    let table = page.lines().skip_while(|line| !is_row(line)).take_while(is_row);
    let rows = table.skip(2).map(Row::parse).collect::<Result<Vec<_>>>()?;
    Ok(fs::write(docs.join("performance.svg"), draw(&rows)?)?)
}

impl<'a> Row<'a> {
    fn parse(line: &'a str) -> Result<Self> {
        let cells: Vec<_> = line.trim_matches('|').split('|').map(str::trim).collect();
        let [measure, with_segue, control, ratio] = cells[..] else {
            bail!("expected four cells in {line:?}")
        };
        let ratio = ratio.parse().with_context(|| format!("{ratio:?} is not a ratio"))?;
        Ok(Self { measure, with_segue, control, ratio })
    }

    fn draw(&self, y: u32) -> String {
        let control_length = BAR_LENGTH_MAX / self.ratio.max(1.0);
        [
            text(f64::from(MARGIN), y + 12, "bold", self.measure),
            bar(y + 18, control_length * self.ratio, SEGUE_COLOUR, self.with_segue),
            bar(y + 34, control_length, CONTROL_COLOUR, self.control),
        ]
        .concat()
    }
}

fn draw(rows: &[Row<'_>]) -> Result<String> {
    let height = TOP + ROW_HEIGHT * u32::try_from(rows.len())? + MARGIN;
    let legend =
        "With Segue (blue) and the control (grey). Shorter is better, and each row has its own scale.";
    let body: String = (0..).zip(rows).map(|(number, row)| row.draw(TOP + ROW_HEIGHT * number)).collect();
    Ok(format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="13" fill="#1a1a1a">
<rect width="{WIDTH}" height="{height}" fill="#ffffff"/>
{}{body}</svg>
"##,
        text(f64::from(MARGIN), 22, "normal", legend)
    ))
}

fn bar(y: u32, length: f64, colour: &str, label: &str) -> String {
    let label = text(f64::from(MARGIN) + length + 6.0, y + 11, "normal", label);
    format!("<rect x=\"{MARGIN}\" y=\"{y}\" width=\"{length:.0}\" height=\"13\" fill=\"{colour}\"/>\n{label}")
}

fn text(x: f64, y: u32, weight: &str, content: &str) -> String {
    let content = content.replace('&', "&amp;").replace('<', "&lt;");
    format!("<text x=\"{x:.0}\" y=\"{y}\" font-weight=\"{weight}\">{content}</text>\n")
}
