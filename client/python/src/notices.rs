//! The SDK's notices about topics. They wait here until the Python call that caused them turns them
//! into warnings (`quorate/_notices.py`), so that a warning names the program's own line.

use std::sync::Mutex;

use quorate_client::{Notice, NoticeKind};

/// A notice's kind, the SDK's call, and what Python's text needs to know about partitions.
pub type Described = (&'static str, &'static str, String);

/// One client's notices that Python has not taken yet.
#[derive(Default)]
pub struct Notices(Mutex<Vec<Notice>>);

impl Notices {
    pub fn add(&self, notice: &Notice) {
        self.0.lock().expect("nothing panics while holding it").push(notice.clone());
    }

    /// Takes the oldest notice about a log.
    pub fn take(&self, log: &str) -> Option<Described> {
        let mut notices = self.0.lock().expect("nothing panics while holding it");
        let position = notices.iter().position(|notice| notice.log == log)?;
        let notice = notices.remove(position);
        Some(match &notice.kind {
            NoticeKind::OnePartition { partitions } => {
                ("one_partition", notice.call, partitions.to_string())
            }
            NoticeKind::SkipsCompacted => ("skips_compacted", notice.call, String::new()),
            NoticeKind::Unanswered { partitions } => {
                ("unanswered", notice.call, format!("{partitions:?}"))
            }
            _ => ("other", notice.call, notice.to_string()),
        })
    }
}
