//! Faults that tests switch on, to prove that their checks find them. Only builds with the feature `planted` contain
//! them.

#[cfg(feature = "planted")]
static PLANTED: std::sync::OnceLock<String> = std::sync::OnceLock::new();

/// Switches this fault on in every mirror that the process makes from now on. Only the first call counts.
#[cfg(feature = "planted")]
pub fn plant(fault: String) {
    PLANTED.get_or_init(|| fault);
}

#[cfg(feature = "planted")]
impl crate::Mirror {
    /// Switches this fault on in this mirror only.
    #[must_use]
    pub fn with_fault(self, fault: &str) -> Self {
        Self { faults: Faults(Some(fault.to_owned())), ..self }
    }
}

#[derive(Clone)]
pub(crate) struct Faults(Option<String>);

impl Faults {
    pub(crate) fn global() -> Self {
        #[cfg(feature = "planted")]
        let fault = PLANTED.get().cloned();
        #[cfg(not(feature = "planted"))]
        let fault = None;
        Self(fault)
    }

    #[inline(always)]
    pub(crate) fn has(&self, fault: &str) -> bool {
        cfg!(feature = "planted") && self.0.as_deref() == Some(fault)
    }
}
