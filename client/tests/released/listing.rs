//! The public items of a library, one on each line, read from its source.
//!
//! Only what the root module exports is public. Types are named without their path, so that a line
//! does not depend on imports. Items that a macro creates are not seen: write public ones out.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, fs,
    path::{Path, PathBuf},
};

use quote::ToTokens;
use syn::{
    Attribute, Fields, File, FnArg, ImplItem, Item, ItemImpl, ItemMod, ReturnType, Signature,
    TraitItem, UseTree, Visibility,
};

/// Methods that implementers of a trait have to write. New ones break them; that there are fewer
/// does not.
const REQUIRED: &str = "required fn ";

#[derive(Debug, Default, PartialEq)]
pub struct Listing(BTreeSet<String>);

impl Listing {
    pub fn of_crate(root: &Path) -> Self {
        let source = fs::read_to_string(root).unwrap();
        let folder = root.parent().unwrap().to_owned();
        Modules::read(&source, Some(folder)).listing()
    }

    pub fn of_source(source: &str) -> Self {
        Modules::read(source, None).listing()
    }

    pub fn parse(text: &str) -> Self {
        Self(text.lines().map(str::to_owned).collect())
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// What breaks programs that were written for `released`.
    pub fn breaks(&self, released: &Self) -> Vec<String> {
        let gone = released.0.difference(&self.0).filter(|line| !line.starts_with(REQUIRED));
        let new = self.0.difference(&released.0).filter(|line| {
            let method = line.strip_prefix(REQUIRED);
            let of = method.and_then(|method| method.split_once("::")).map(|(of, _)| of);
            // Nobody can have implemented a trait that did not exist.
            of.is_some_and(|of| released.0.iter().any(|line| is_trait(line, of)))
        });
        gone.cloned().chain(new.map(|line| format!("new: {line}"))).collect()
    }
}

impl fmt::Display for Listing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|line| writeln!(f, "{line}"))
    }
}

fn is_trait(line: &str, name: &str) -> bool {
    line.strip_prefix("trait ")
        .and_then(|rest| rest.strip_prefix(name))
        .is_some_and(|rest| !rest.starts_with(|next: char| next.is_alphanumeric() || next == '_'))
}

/// The items of each module, by its path: "" for the root, "errors::kind".
struct Modules(BTreeMap<String, Vec<Item>>);

impl Modules {
    fn read(source: &str, folder: Option<PathBuf>) -> Self {
        let mut modules = Self(BTreeMap::new());
        let File { items, .. } = syn::parse_file(source).unwrap();
        modules.add("", items, folder.as_deref());
        modules
    }

    /// `folder`: where the files of the module's own modules are.
    fn add(&mut self, path: &str, items: Vec<Item>, folder: Option<&Path>) {
        for item in &items {
            let Item::Mod(ItemMod { attrs, ident, content, .. }) = item else { continue };
            if is_for_tests(attrs) {
                continue;
            }
            let name = ident.to_string();
            let inner = folder.map(|folder| folder.join(&name));
            let items = match (content, folder) {
                (Some((_, items)), _) => items.clone(),
                (None, Some(folder)) => {
                    let files =
                        [folder.join(format!("{name}.rs")), folder.join(&name).join("mod.rs")];
                    let file =
                        files.iter().find(|file| file.exists()).expect("a module has a file");
                    syn::parse_file(&fs::read_to_string(file).unwrap()).unwrap().items
                }
                (None, None) => panic!("the module {name} is in another file"),
            };
            self.add(&join(path, &name), items, inner.as_deref());
        }
        self.0.insert(path.to_owned(), items);
    }

    fn listing(&self) -> Listing {
        let mut lines = BTreeSet::new();
        let mut types = BTreeSet::new();
        for (name, item) in self.exports("") {
            match item {
                Exported::Foreign(path) => _ = lines.insert(format!("use {name} = {path}")),
                Exported::Own(item) => {
                    add_item(&item, &mut lines);
                    types.insert(name);
                }
            }
        }
        for item in self.0.values().flatten() {
            if let Item::Impl(item) = item {
                add_impl(item, &types, &mut lines);
            }
        }
        Listing(lines)
    }

    /// What a module makes public, by name.
    fn exports(&self, module: &str) -> Vec<(String, Exported)> {
        let mut exports = Vec::new();
        for item in &self.0[module] {
            match item {
                Item::Use(item) if is_public(&item.vis) => {
                    for (path, name) in names(&item.tree, "") {
                        exports.push((name, self.find(module, &path)));
                    }
                }
                Item::Mod(item) if is_public(&item.vis) => {
                    let inner = join(module, &item.ident.to_string());
                    for (name, item) in self.exports(&inner) {
                        let path = join(&inner, &name);
                        match item {
                            Exported::Foreign(_) => exports.push((path, item)),
                            // One line says where it is, and the usual ones what it is.
                            Exported::Own(_) => {
                                exports.push((path, Exported::Foreign(name.clone())));
                                exports.push((name, item));
                            }
                        }
                    }
                }
                _ => exports.extend(
                    public_name(item).map(|name| (name, Exported::Own(Box::new(item.clone())))),
                ),
            }
        }
        exports
    }

    /// The item that `path` means in `module`.
    fn find(&self, module: &str, path: &str) -> Exported {
        let local = path.strip_prefix("self::").unwrap_or(path);
        let (of, name) = local.rsplit_once("::").unwrap_or(("", local));
        let (first, _) = of.split_once("::").unwrap_or((of, ""));
        let of = match path.strip_prefix("crate::released::") {
            Some(path) => path.rsplit_once("::").map_or("", |(of, _)| of).to_owned(),
            None if self.0.contains_key(&join(module, first)) => join(module, of),
            None => return Exported::Foreign(path.to_owned()),
        };
        let mut exports = self.exports(&of).into_iter();
        let found = exports.find(|(exported, _)| exported == name).map(|(_, item)| item);
        found.unwrap_or_else(|| panic!("{path} is not written out in {of}: a macro creates it?"))
    }
}

enum Exported {
    Own(Box<Item>),
    /// Of another crate.
    Foreign(String),
}

fn join(module: &str, name: &str) -> String {
    if module.is_empty() { name.to_owned() } else { format!("{module}::{name}") }
}

fn is_for_tests(attrs: &[Attribute]) -> bool {
    attrs.iter().any(|a| a.path().is_ident("cfg") && text(&a.meta).contains("test"))
}

fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

/// The full paths that a `use` names, and the names that it gives them.
fn names(tree: &UseTree, of: &str) -> Vec<(String, String)> {
    match tree {
        UseTree::Path(path) => names(&path.tree, &join(of, &path.ident.to_string())),
        UseTree::Name(name) => vec![(join(of, &name.ident.to_string()), name.ident.to_string())],
        UseTree::Rename(as_) => {
            vec![(join(of, &as_.ident.to_string()), as_.rename.to_string())]
        }
        UseTree::Group(group) => group.items.iter().flat_map(|tree| names(tree, of)).collect(),
        UseTree::Glob(_) => panic!("`pub use {of}::*` hides what is public"),
    }
}

fn public_name(item: &Item) -> Option<String> {
    let (visibility, name) = match item {
        Item::Const(item) => (&item.vis, &item.ident),
        Item::Enum(item) => (&item.vis, &item.ident),
        Item::Fn(item) => (&item.vis, &item.sig.ident),
        Item::Struct(item) => (&item.vis, &item.ident),
        Item::Trait(item) => (&item.vis, &item.ident),
        Item::Type(item) => (&item.vis, &item.ident),
        _ => return None,
    };
    is_public(visibility).then(|| name.to_string())
}

fn add_item(item: &Item, lines: &mut BTreeSet<String>) {
    let mut add = |line: String| _ = lines.insert(line);
    match item {
        Item::Const(item) => add(format!("const {}: {}", item.ident, text(&item.ty))),
        Item::Fn(item) => add(format!("fn {}{}", item.sig.ident, signature(&item.sig))),
        Item::Type(item) => {
            add(format!("type {}{} = {}", item.ident, text(&item.generics), text(&item.ty)));
        }
        Item::Struct(item) => {
            let name = item.ident.to_string();
            derives(&name, &item.attrs).for_each(&mut add);
            let (mut public, mut closed) = (Vec::new(), !is_open(&item.attrs));
            for (at, field) in item.fields.iter().enumerate() {
                let field_name = field.ident.as_ref().map_or(at.to_string(), ToString::to_string);
                if is_public(&field.vis) {
                    add(format!("field {name}.{field_name}: {}", text(&field.ty)));
                    public.push(field_name);
                } else {
                    closed = false;
                }
            }
            let generics = text(&item.generics);
            add(format!("struct {name}{generics} {{ .. }}"));
            // Programs can create it and take it apart, so a further field breaks them.
            if closed {
                add(format!("struct {name} {{ {} }}", public.join(", ")));
            }
        }
        Item::Enum(item) => {
            let name = item.ident.to_string();
            derives(&name, &item.attrs).for_each(&mut add);
            add(format!("enum {name}{} {{ .. }}", text(&item.generics)));
            for variant in &item.variants {
                add(format!("variant {name}::{}{}", variant.ident, fields(&variant.fields)));
            }
            // Programs can name all variants in a `match`, so a further one breaks them.
            if !is_open(&item.attrs) {
                let all: Vec<_> = item.variants.iter().map(|v| v.ident.to_string()).collect();
                add(format!("enum {name} {{ {} }}", all.join(", ")));
            }
        }
        Item::Trait(item) => {
            let name = &item.ident;
            let needs = text(&item.supertraits);
            add(format!("trait {name}{}: {needs}", text(&item.generics)));
            for item in &item.items {
                let TraitItem::Fn(method) = item else { panic!("{name} has more than methods") };
                add(format!("fn {name}::{}{}", method.sig.ident, signature(&method.sig)));
                if method.default.is_none() {
                    add(format!("{REQUIRED}{name}::{}", method.sig.ident));
                }
            }
        }
        _ => unreachable!("only these have a public name"),
    }
}

/// The public methods of `types`, and the traits that they implement.
fn add_impl(item: &ItemImpl, types: &BTreeSet<String>, lines: &mut BTreeSet<String>) {
    let of = text(&item.self_ty);
    let (of_name, _) = of.split_once('<').unwrap_or((&of, ""));
    if let Some((path, _)) = &item.trait_ {
        let implemented = text(path);
        let (name, _) = implemented.split_once('<').unwrap_or((&implemented, ""));
        if types.contains(of_name) || types.contains(name) {
            lines.insert(format!("impl{} {implemented} for {of}", text(&item.generics)));
        }
    } else if types.contains(of_name) {
        for item in &item.items {
            match item {
                ImplItem::Fn(method) if is_public(&method.vis) => {
                    let name = &method.sig.ident;
                    lines.insert(format!("fn {of}::{name}{}", signature(&method.sig)));
                }
                ImplItem::Const(constant) if is_public(&constant.vis) => {
                    lines.insert(format!("const {of}::{}: {}", constant.ident, text(&constant.ty)));
                }
                _ => {}
            }
        }
    }
}

fn is_open(attrs: &[Attribute]) -> bool {
    attrs.iter().any(|attribute| attribute.path().is_ident("non_exhaustive"))
}

fn derives(name: &str, attrs: &[Attribute]) -> impl Iterator<Item = String> {
    let mut derived = Vec::new();
    for attribute in attrs.iter().filter(|attribute| attribute.path().is_ident("derive")) {
        attribute
            .parse_nested_meta(|meta| {
                derived.push(format!("impl {} for {name}", text(&meta.path)));
                Ok(())
            })
            .unwrap();
    }
    derived.into_iter()
}

/// The fields of a variant.
fn fields(fields: &Fields) -> String {
    let types = |(at, field): (usize, &syn::Field)| match &field.ident {
        Some(name) => format!("{name}: {}", text(&field.ty)),
        None => format!("{at}: {}", text(&field.ty)),
    };
    match fields {
        Fields::Unit => String::new(),
        fields => {
            format!("({})", fields.iter().enumerate().map(types).collect::<Vec<_>>().join(", "))
        }
    }
}

/// A signature without the names of its parameters.
fn signature(signature: &Signature) -> String {
    let inputs = signature.inputs.iter().map(|input| match input {
        // `mut self` is the method's own business.
        FnArg::Receiver(receiver) => text(receiver).trim_start_matches("mut ").to_owned(),
        FnArg::Typed(input) => text(&input.ty),
    });
    let inputs = inputs.collect::<Vec<_>>().join(", ");
    let output = match &signature.output {
        ReturnType::Default => String::new(),
        ReturnType::Type(_, output) => format!(" -> {}", text(output)),
    };
    let generics =
        format!("{}{}", text(&signature.generics), text(&signature.generics.where_clause));
    let awaited = if signature.asyncness.is_some() { " async" } else { "" };
    format!("{generics}({inputs}){output}{awaited}")
}

/// Source text without the paths of names, and with the same spaces whatever its layout was.
fn text(part: &impl ToTokens) -> String {
    let source = part.to_token_stream().to_string();
    let mut tokens: Vec<&str> = Vec::new();
    let mut rest = source.trim_start();
    while let Some(first) = rest.chars().next() {
        let length = match first {
            _ if is_word(first) => rest.find(|c| !is_word(c)).unwrap_or(rest.len()),
            _ if rest.starts_with("::") || rest.starts_with("->") => 2,
            _ => first.len_utf8(),
        };
        let (token, after) = rest.split_at(length);
        match token {
            // What was before it is a path.
            "::" => drop(tokens.pop_if(|token| token.starts_with(is_word))),
            _ => tokens.push(token),
        }
        rest = after.trim_start();
    }
    let mut text = String::new();
    let mut before = "";
    for token in tokens {
        let words = before.ends_with(is_word) || before == ">";
        let spaced = |token: &str| matches!(token, "->" | "=" | "+");
        if words && token.starts_with(is_word)
            || matches!(before, "," | ":" | ";")
            || spaced(before)
            || spaced(token)
        {
            text.push(' ');
        }
        text.push_str(token);
        before = token;
    }
    text
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '\'')
}
