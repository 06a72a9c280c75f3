//! Programs written for a released version of this library keep compiling: everything that the
//! lists in this folder name still exists, with the same signature. Additions are allowed.
//!
//! At a release, `RELEASE=0.8.0 ci/test.sh released` writes the new list.

mod listing;

use std::{fs, path::Path};

use listing::Listing;

#[test]
fn everything_released_is_still_there() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folder = root.join("tests/released");
    let today = Listing::of_crate(&root.join("src/lib.rs"));
    if let Ok(version) = std::env::var("RELEASE") {
        fs::write(folder.join(format!("{version}.txt")), today.to_string()).unwrap();
    }
    let mut releases = 0;
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|extension| extension != "txt") {
            continue;
        }
        let released = Listing::parse(&fs::read_to_string(&path).unwrap());
        assert!(released.len() > 300, "{} is not a release", path.display());
        let broken = today.breaks(&released);
        assert!(broken.is_empty(), "missing or changed since {}: {broken:#?}", path.display());
        releases += 1;
    }
    assert!(releases > 0);
}

/// Changes of one small library, and what a program that uses it would miss.
#[test]
fn what_breaks_a_program() {
    const RELEASED: &str = "
        pub use shapes::{Kind, Shape, Size, Tool};
        mod shapes {
            #[derive(Clone, Debug)]
            pub struct Shape { sides: u32 }
            impl Shape {
                pub fn new(sides: u32) -> Self { Self { sides } }
                pub(crate) fn internal(&self) {}
            }
            #[non_exhaustive]
            pub enum Kind { Round, Square(u32) }
            pub struct Size { pub width: u32, pub height: u32 }
            pub trait Tool { fn cut(&self, shape: &Shape); fn name(&self) -> String { String::new() } }
        }";
    let released = Listing::of_source(RELEASED);
    // What is replaced, by what => what breaks.
    let table: [(&str, &str, &[&str]); 14] = [
        ("pub fn new(sides: u32) -> Self { Self { sides } }", "", &["fn Shape::new(u32) -> Self"]),
        ("new(sides: u32)", "new(sides: u64)", &["fn Shape::new(u32) -> Self"]),
        ("Round, ", "", &["variant Kind::Round"]),
        ("Square(u32)", "Square", &["variant Kind::Square(0: u32)"]),
        ("fn cut(&self", "fn turn(&self); fn cut(&self", &["new: required fn Tool::turn"]),
        ("{ String::new() }", ";", &["new: required fn Tool::name"]),
        ("Clone, ", "", &["impl Clone for Shape"]),
        (
            "pub width: u32",
            "width: u32",
            &["field Size.width: u32", "struct Size { width, height }"],
        ),
        ("height: u32 ", "height: u32, pub depth: u32 ", &["struct Size { width, height }"]),
        (
            "{Kind, ",
            "{",
            &["enum Kind { .. }", "variant Kind::Round", "variant Kind::Square(0: u32)"],
        ),
        // Additions, and changes that a program can't see.
        ("Round, ", "Round, Oval, ", &[]),
        ("fn cut(&self, shape: &Shape);", "fn cut(&self, it: &Shape) {}", &[]),
        ("new(sides: u32)", "new(corners: std::primitive::u32)", &[]),
        ("pub(crate) fn internal(&self) {}", "pub fn area(&self) -> u32 { 0 }", &[]),
    ];
    for (old, new, expected) in table {
        assert_eq!(RELEASED.matches(old).count(), 1, "{old}");
        let today = Listing::of_source(&RELEASED.replace(old, new));
        assert_eq!(today.breaks(&released), expected, "{old} => {new}");
    }
}
