//! `Content-Encoding`: gzip and zstd.

use std::io::{self, Read as _};

use axum::http::{HeaderMap, StatusCode, header};
use flate2::bufread::MultiGzDecoder;
use quorate_kit::input::compressed;
use zstd_safe::zstd_sys::ZSTD_ErrorCode;

use crate::problem::Problem;

/// How a body is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    Gzip,
    Zstd,
}

impl Compression {
    /// What the headers announce.
    ///
    /// # Errors
    /// The gateway can't decompress it.
    pub fn of(headers: &HeaderMap) -> Result<Option<Self>, Problem> {
        let values = headers.get_all(header::CONTENT_ENCODING).iter();
        let values: Vec<_> =
            values.map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
        let all = values.join(", ").to_ascii_lowercase();
        let names = all.split(',').map(str::trim).filter(|name| !matches!(*name, "" | "identity"));
        match names.collect::<Vec<_>>()[..] {
            [] => Ok(None),
            ["gzip" | "x-gzip"] => Ok(Some(Self::Gzip)),
            ["zstd"] => Ok(Some(Self::Zstd)),
            _ => Err(Problem::invalid(format!("Content-Encoding: {all} is not supported"))
                .with_status(StatusCode::UNSUPPORTED_MEDIA_TYPE)
                .advise("use gzip, zstd or no compression")),
        }
    }

    /// The content of all members or frames; `None` if it is longer than `max_bytes`.
    ///
    /// # Errors
    /// The body is truncated, damaged, or in another format.
    pub fn decompress(self, body: &[u8], max_bytes: usize) -> Result<Option<Vec<u8>>, Problem> {
        let (name, content) = match self {
            Self::Gzip => ("gzip", gzip(body, max_bytes)),
            Self::Zstd => ("zstd", zstd(body, max_bytes)),
        };
        content.map_err(|why| match compressed::format_of(body) {
            Some(format) if format == name => {
                Problem::invalid(format!("the {name} body can't be decompressed: {why}"))
                    .advise("send all of it, unchanged; with curl, use --data-binary")
            }
            other => Problem::invalid(format!(
                "the body has Content-Encoding: {name}, but is {}",
                other.map_or_else(
                    || format!("not in {name} format"),
                    |other| format!("in {other} format")
                )
            )),
        })
    }
}

const TRUNCATED: &str = "it is truncated";

fn gzip(body: &[u8], max_bytes: usize) -> Result<Option<Vec<u8>>, String> {
    let mut content = Vec::with_capacity(max_bytes + 1);
    match MultiGzDecoder::new(body).take(max_bytes as u64 + 1).read_to_end(&mut content) {
        Ok(length) => Ok((length <= max_bytes).then_some(content)),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(TRUNCATED.to_owned()),
        Err(error) => Err(format!("it is damaged ({error})")),
    }
}

/// Decompresses each frame in one step. The output is then the window, so the window size that a frame
/// asks for costs no memory.
fn zstd(mut body: &[u8], max_bytes: usize) -> Result<Option<Vec<u8>>, String> {
    // The library returns the negated number of an error.
    let is = |code: usize, error: ZSTD_ErrorCode| code.wrapping_neg() == error as usize;
    let explained = |code| match is(code, ZSTD_ErrorCode::ZSTD_error_srcSize_wrong) {
        true => TRUNCATED.to_owned(),
        false => format!("it is damaged ({})", zstd_safe::get_error_name(code)),
    };
    let (mut content, mut length) = (vec![0; max_bytes], 0);
    let mut context = zstd_safe::DCtx::create();
    while !body.is_empty() {
        // The library would also try its decoders for formats from before RFC 8878.
        if !matches!(body, [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..]) {
            return Err("it has data that is not a frame".to_owned());
        }
        let (frame, rest) =
            body.split_at(zstd_safe::find_frame_compressed_size(body).map_err(explained)?);
        match context.decompress(&mut content[length..], frame) {
            Ok(written) => length += written,
            Err(code) if is(code, ZSTD_ErrorCode::ZSTD_error_dstSize_tooSmall) => return Ok(None),
            Err(code) => return Err(explained(code)),
        }
        body = rest;
    }
    content.truncate(length);
    Ok(Some(content))
}

/// Refuses a body that is compressed although its headers don't say so.
///
/// # Errors
/// It begins like compressed data.
pub fn refuse_undeclared(body: &[u8]) -> Result<(), Problem> {
    let Some(format) = compressed::format_of(body) else { return Ok(()) };
    let message = format!("the body is compressed with {format}, but has no Content-Encoding");
    Err(Problem::invalid(message).advise(match format {
        "gzip" | "zstd" => format!("add the header Content-Encoding: {format}"),
        _ => "decompress it, or use gzip or zstd with that header".to_owned(),
    }))
}
