//! The names of objects.

pub(crate) const MANIFEST: &str = "archive.json";
pub(crate) const MANIFEST_COPY: &str = "marks/archive.json";
pub(crate) const HEARTBEAT: &str = "heartbeat";
pub(crate) const MARKS: &str = "marks";

pub(crate) fn chain(chain: u64) -> String {
    format!("{chain:06}")
}

pub(crate) fn begun(chain: u64) -> String {
    format!("{chain:06}/begun")
}

pub(crate) fn verified(chain: u64) -> String {
    format!("{chain:06}/verified")
}

pub(crate) fn rounds(chain: u64) -> String {
    format!("{chain:06}/rounds")
}

pub(crate) fn round(chain: u64, round: u64) -> String {
    format!("{chain:06}/rounds/{round:012}")
}

pub(crate) fn round_copy(chain: u64, round: u64) -> String {
    format!("{chain:06}/copies/{round:012}")
}

pub(crate) fn checked(chain: u64) -> String {
    format!("{chain:06}/checked")
}

pub(crate) fn uploads(chain: u64) -> String {
    format!("{chain:06}/uploads")
}

pub(crate) fn index(chain: u64, period: u64) -> String {
    format!("{chain:06}/index/{period:08}")
}

pub(crate) fn data(chain: u64, sha256: &[u8]) -> String {
    format!("{chain:06}/data/{}", hex(sha256))
}

pub(crate) fn mark(chain: u64, kind: &str) -> String {
    format!("{MARKS}/{chain:06}.{kind}")
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
