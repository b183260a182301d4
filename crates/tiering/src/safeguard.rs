//! The rules that the operator model turns off one at a time, to show that it detects their absence. Outside this crate's
//! tests they are always on.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Safeguard {
    /// A local copy goes only after the remote one has been read back.
    VerifiedEviction,
    /// Only the store's owner writes and deletes.
    Ownership,
    /// After a quorum recovery, the pointers are updated from the store.
    CatchUp,
    /// A restore aborts the transactions that ended after its cut.
    ConsistentCut,
}

#[cfg(test)]
thread_local! {
    pub(crate) static DISABLED: std::cell::Cell<Option<Safeguard>> = const { std::cell::Cell::new(None) };
}

impl Safeguard {
    pub(crate) fn is_on(self) -> bool {
        #[cfg(test)]
        let disabled = DISABLED.get();
        #[cfg(not(test))]
        let disabled = None;
        disabled != Some(self)
    }
}
