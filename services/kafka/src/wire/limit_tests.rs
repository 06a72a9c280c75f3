//! The limits hold for every string and array of every request. `tests` shows that the layouts leave none out.

use bytes::BufMut;
use prost::encoding::encode_varint;

use super::{
    apis::{APIS, Api},
    layout::{
        self, Field, MAX_ELEMENTS, MAX_REPEATED_BYTES, MAX_TEXT_BYTES, Malformed, PRESENT, UUID,
    },
};

/// A string or an array of a request.
#[derive(Clone, Copy, Debug)]
enum Site {
    Text,
    /// `name` is the number of the preceding string in the same element of an outer array.
    Array {
        name: Option<usize>,
    },
}

/// Writes a request whose strings and arrays have the length 1, except for the chosen ones.
struct Writer<'a> {
    version: i16,
    compact: bool,
    /// The numbers of sites, each with its length.
    chosen: &'a [(usize, usize)],
    sites: Vec<Site>,
    is_in_array: bool,
    name: Option<usize>,
}

impl Writer<'_> {
    fn put_length(&self, out: &mut Vec<u8>, width: usize, length: usize) {
        match self.compact {
            true => encode_varint(length as u64 + 1, out),
            false => out.put_uint(length as u64, width),
        }
    }

    fn length_of(&mut self, site: Site) -> usize {
        let chosen = self.chosen.iter().find(|(number, _)| *number == self.sites.len());
        self.sites.push(site);
        chosen.map_or(1, |(_, length)| *length)
    }

    fn array(&mut self, out: &mut Vec<u8>, element: &Field) {
        let name = self.name.take();
        let was_in_array = std::mem::replace(&mut self.is_in_array, true);
        let length = self.length_of(Site::Array { name });
        self.put_length(out, 4, length);
        let mut one = Vec::new();
        self.field(&mut one, element);
        out.put_slice(&one.repeat(length));
        self.name = name;
        self.is_in_array = was_in_array;
    }

    fn field(&mut self, out: &mut Vec<u8>, field: &Field) {
        let Some(field) = field.in_version(self.version) else { return };
        match *field {
            Field::Fixed(length) => out.put_bytes(0, length),
            Field::Preset(bytes) => out.put_slice(bytes),
            Field::NameOrId(first) if self.version >= first => self.field(out, &UUID),
            Field::Text | Field::NameOrId(_) => {
                self.name = self.is_in_array.then_some(self.sites.len());
                let length = self.length_of(Site::Text);
                self.put_length(out, 2, length);
                out.put_bytes(b'n', length);
            }
            Field::Blob => self.put_length(out, 4, 0),
            Field::Values(element) => self.array(out, element),
            Field::Structs(fields) => self.array(out, &Field::Struct(fields)),
            Field::Struct(fields) => self.structure(out, fields),
            Field::Optional(fields) => {
                out.put_u8(PRESENT);
                self.structure(out, fields);
            }
            Field::Tagged(..) => {}
            Field::Rewritten(..) | Field::Since(..) | Field::Until(..) => {
                panic!("{field:?} is no plain field of a request")
            }
        }
    }

    fn structure(&mut self, out: &mut Vec<u8>, fields: &[Field]) {
        fields.iter().for_each(|field| self.field(out, field));
        if !self.compact {
            return;
        }
        let count_at = out.len();
        out.put_u8(0);
        for field in fields {
            if let Some(Field::Tagged(tag, field)) = field.in_version(self.version) {
                let mut value = Vec::new();
                self.field(&mut value, field);
                out[count_at] += 1;
                encode_varint(*tag as u64, out);
                encode_varint(value.len() as u64, out);
                out.put_slice(&value);
            }
        }
    }
}

/// The request from its client id on, and its sites.
fn request(api: &Api, version: i16, chosen: &[(usize, usize)]) -> (Vec<u8>, Vec<Site>) {
    let mut out = Vec::new();
    let mut writer = Writer {
        version,
        compact: false,
        chosen,
        sites: Vec::new(),
        is_in_array: false,
        name: None,
    };
    writer.field(&mut out, &Field::Text);
    writer.compact = api.key.request_header_version(version) >= 2;
    writer.structure(&mut out, &[]);
    writer.structure(&mut out, api.fields);
    (out, writer.sites)
}

fn check_site(api: &Api, version: i16, number: usize, site: Site) {
    let refusal = |chosen: &[(usize, usize)]| {
        layout::check(api, version, &request(api, version, chosen).0).err()
    };
    let place = format!("{:?} {version}, {site:?} {number}", api.key);
    let Site::Array { name } = site else {
        assert_eq!(refusal(&[(number, MAX_TEXT_BYTES)]), None, "{place}");
        let too_long = refusal(&[(number, MAX_TEXT_BYTES + 1)]);
        assert!(matches!(too_long, Some(Malformed::TooLong(_) | Malformed::Length)), "{place}");
        return;
    };
    assert_eq!(refusal(&[(number, MAX_ELEMENTS + 1)]), Some(Malformed::TooMany), "{place}");
    if let Some(name) = name {
        let many = (number, MAX_REPEATED_BYTES / MAX_TEXT_BYTES + 1);
        assert_eq!(refusal(&[(name, 249), many]), None, "{place}");
        assert_eq!(
            refusal(&[(name, MAX_TEXT_BYTES), many]),
            Some(Malformed::TooRepetitive),
            "{place}"
        );
    }
}

#[test]
fn every_string_and_array_of_every_request_is_limited_before_decoding() {
    let mut checked = 0;
    for api in APIS {
        for version in api.served.clone() {
            let (_, sites) = request(api, version, &[]);
            checked += sites.len();
            for (number, site) in sites.into_iter().enumerate() {
                check_site(api, version, number, site);
            }
        }
    }
    assert!(checked > 1000, "{checked}");
}
