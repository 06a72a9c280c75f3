use std::io::Cursor;

use proptest::{collection::vec, prelude::*, sample::select};
use serde_json::{Value, json};

use super::*;

/// Converts an input that arrives in two parts.
fn converted(input: &[u8], cut: usize, args: CsvArgs, key: Key) -> Result<Vec<Value>, String> {
    let (first, second) = input.split_at(cut.min(input.len()));
    let input = Cursor::new(first.to_vec()).chain(Cursor::new(second.to_vec()));
    let json = io::read_to_string(to_json(Box::new(input), args, key));
    let json = json.map_err(|error| error.to_string())?;
    Ok(serde_json::Deserializer::from_str(&json).into_iter().map(Result::unwrap).collect())
}

fn by_id(input: &[u8], args: CsvArgs) -> Result<Vec<Value>, String> {
    converted(input, 0, args, Key::Column("id".into()))
}

#[test]
fn a_table_is_the_same_however_it_was_saved() {
    let want = Ok(vec![json!({"key": "007", "value": {"id": "007", "price": "1,5"}})]);
    for input in [
        "id,price\n007,\"1,5\"",
        "\"id\";\"price\"\r\n007;1,5\r\n;\r\n\r\n",
        "id\t price \r007\t1,5\r",
        "sep=:\r\nid:price\r\n007:1,5\r\n",
        " \n;;;\n;id;price;\n  \n;007;1,5;\n",
    ] {
        assert_eq!(by_id(input.as_bytes(), CsvArgs::default()), want, "{input:?}");
    }
    let columns = vec!["id".into(), "price".into()];
    let args = CsvArgs { delimiter: Some(b';'), columns, skip_lines: 2 };
    assert_eq!(by_id(b"\"Prices\r\n2026\r\n007;1,5", args), want);
}

#[test]
fn an_unclear_row_is_refused_with_its_line() {
    let table: [(&[u8], &str); 11] = [
        (b"id,a\r\n\r\n1,\"x\r\ny\"\r\n2\r\n", "line 5: it has only 1 of 2 cells"),
        (b"id,a\r1,2,3", "line 2: cell 3 is in none"),
        (b"id,a\n1,\"x\n2,y\n", "line 2: a cell begins with a quote"),
        (b"id,a\n1,\"x\n2,\"y\"\n", "line 2: a cell begins with a quote"),
        (b"id,a\n,x", "line 2: the key in cell 1 is empty"),
        (b"id,a\n1,\xe9", "line 2: it is not UTF-8"),
        (b"id,a,a", "line 1: two columns"),
        (b"id;a,b", "line 1: ',' or ';'"),
        (b"Prices\nid,a", "line 1: there is no column"),
        (b"id\n1;2", "line 2: it seems to have several cells"),
        (b"i\0d\0\r\0\n\0", "line 1: it has a zero byte"),
    ];
    for (input, why) in table {
        let error = by_id(input, CsvArgs::default()).unwrap_err();
        assert!(error.starts_with(why), "{why}: {error}");
    }
}

#[test]
fn the_first_cell_can_be_the_key_of_the_rest() {
    let input = b"\"a,b\",\"c,d\"\ne,\"f,g\",h\r\n";
    let want = [json!({"key": "a,b", "value": "c,d"}), json!({"key": "e", "value": "\"f,g\",h"})];
    assert_eq!(converted(input, 0, CsvArgs::default(), Key::FirstCell(b',')).unwrap(), want);
}

#[test]
fn the_case_of_the_key_column_matters_only_among_similar_names() {
    for input in ["a,ID\n1,2", "ID,id\n1,2"] {
        assert_eq!(by_id(input.as_bytes(), CsvArgs::default()).unwrap()[0]["key"], "2");
    }
    assert!(by_id(b"ID,Id\n1,2", CsvArgs::default()).is_err());
}

proptest! {
    #[test]
    fn any_cells_survive(
        cells in vec("[a-cé\",;|\t\r\n ]{0,6}", 0..6),
        delimiter in select(&b",;\t|"[..]),
        line_end in select(&["\n", "\r\n", "\r"][..]),
        cut in 0..60usize,
    ) {
        let delimiter = char::from(delimiter);
        let mut file = format!("id{delimiter}text");
        let mut want = Vec::new();
        for cell in cells {
            file += &format!("{line_end}1{delimiter}\"{}\"", cell.replace('"', "\"\""));
            want.push(json!({"value": {"id": "1", "text": cell}}));
        }
        prop_assert_eq!(converted(file.as_bytes(), cut, CsvArgs::default(), Key::None), Ok(want));
    }

    #[test]
    fn the_result_does_not_depend_on_how_the_input_arrives(
        file in "[ab\",;\r\n ]{0,24}",
        cut in 0..24usize,
    ) {
        for key in [Key::None, Key::FirstCell(b',')] {
            let read = |cut| converted(file.as_bytes(), cut, CsvArgs::default(), key.clone());
            prop_assert_eq!(read(cut), read(0));
        }
    }
}
