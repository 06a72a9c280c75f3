//! Checks and applies the options that turn an input into records.

use quorate_kit::{
    exit::Failure,
    input::{
        ambiguous::Reading,
        batches::{BatchRule, Batches},
        csv::{self, CsvArgs},
        encoding::{self, Encoding},
        record::Form,
        source::Source,
        split::{Framing, Splitter},
    },
    output::Output,
};

use crate::args::InputArgs;

/// Where a row of CSV has its key. [`framing`] has checked the separator.
fn csv_key(args: &InputArgs) -> csv::Key {
    match (&args.key_field, &args.key_separator) {
        (Some(field), _) => csv::Key::Column(field.as_str().to_owned()),
        (None, Some(separator)) => csv::Key::FirstCell(separator.as_bytes()[0]),
        (None, None) => csv::Key::None,
    }
}

/// Says why a CSV file of one row has no records.
pub fn explain_no_rows(args: &InputArgs, records: u64, output: Output) {
    let expects_names = args.key_separator.is_none() && args.csv.columns.is_empty();
    if args.format == Some(Framing::Csv) && expects_names && records == 0 {
        output.note("the first row of CSV names the columns; if it is data, use --columns");
    }
}

fn check_csv(args: &InputArgs) -> Result<(), Failure> {
    let Some(separator) = &args.key_separator else { return Ok(()) };
    if args.csv.delimiter.is_some() || !args.csv.columns.is_empty() {
        return Err(Failure::usage("--key-separator can't be used with --delimiter or --columns")
            .advise("name the key's column with --key-field"));
    }
    match csv::delimiter(separator.as_bytes()) {
        Some(_) => Ok(()),
        None => Err(Failure::usage("in CSV, --key-separator must be one ASCII character")),
    }
}

/// How the input is divided: `--key-field` implies documents.
///
/// # Errors
/// The options contradict each other.
pub fn framing(args: &InputArgs) -> Result<Framing, Failure> {
    match args.format.unwrap_or_default() {
        Framing::Csv => check_csv(args).map(|()| Framing::Csv),
        _ if args.csv != CsvArgs::default() => {
            Err(Failure::usage("--delimiter, --columns and --skip-lines are for CSV")
                .advise("add --format csv"))
        }
        Framing::Json if args.key_separator.is_some() => {
            Err(Failure::usage("--key-separator can't be used with --format json")
                .advise("the JSON has the keys; leave out --key-separator"))
        }
        Framing::Documents if args.key_separator.is_some() => {
            Err(Failure::usage("--key-separator can't be used with --format documents")
                .advise("use --key-field NAME"))
        }
        format if args.key_field.is_none() => Ok(format),
        Framing::Lines | Framing::Json | Framing::Documents => Ok(Framing::Documents),
        Framing::Null | Framing::LenPrefixed | Framing::Whole => {
            Err(Failure::usage("--key-field is for JSON documents").advise("leave out --format"))
        }
    }
}

/// The batches of an input.
pub fn batches(
    args: &InputArgs,
    framing: Framing,
    source: Source,
    rule: BatchRule,
) -> Batches<'static> {
    let separator = args.key_separator.as_ref().map(|separator| separator.as_bytes());
    let form = Form::new(framing, separator, args.key_field.clone());
    let is_text = match framing {
        Framing::Lines | Framing::Null | Framing::Json | Framing::Documents | Framing::Csv => true,
        Framing::Whole => separator.is_some(),
        Framing::LenPrefixed => false,
    };
    let encoding = match args.encoding {
        Encoding::Auto if !is_text => Encoding::Raw,
        encoding => encoding,
    };
    let reading = match args.format {
        _ if framing != Framing::Lines || encoding == Encoding::Raw => Reading::Exact,
        Some(_) => Reading::Lines,
        None => Reading::PresumedLines,
    };
    let mut text = encoding::text(source.reader, encoding);
    if framing == Framing::Csv {
        text = csv::to_json(text, args.csv.clone(), csv_key(args));
    }
    Batches::new(Splitter::new(text, framing), form, rule)
        .with_reading(reading)
        .with_headers(args.headers.clone())
}
