//! Whether a journal takes entries, keeps its files and needs its volume, as a pure state machine.
//!
//! ```text
//! intake   disabled ⇄ enabled, and either → frozen
//! volume   absent → used → full, and either → failed
//! ```
//! A frozen journal and a failed volume stay so until the process ends.

use crossbeam_utils::atomic::AtomicCell;

/// Whether the configuration and earlier errors let the journal take entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Intake {
    #[default]
    Disabled,
    Enabled,
    /// The files may hold the only durable copy of some records, so the next startup must find them unchanged.
    Frozen,
}

/// The journal's use of `ottla.journal.dir`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum VolumeUse {
    /// The key is not set, or the folder could not be opened.
    #[default]
    Absent,
    Used,
    /// The volume is used, and a new file has found no space on it in this run.
    Full,
    Failed,
}

/// What the location file in the log directory tells a startup after a crash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum VolumeRecord {
    /// The file was never written, or a write has begun and may or may not have taken effect.
    #[default]
    Unknown,
    /// The startup needs the volume.
    Required,
    /// All journaled records are synced in their segments.
    Obsolete,
}

/// How group commits spend the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct WritePolicy {
    pub(crate) compresses: bool,
    /// The number of direct syncs for each MiB of a group.
    pub(crate) syncs_per_mib: u8,
}

/// Something that changes a [`JournalMode`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JournalEvent {
    /// The capacity was set to 0, or to more.
    CapacitySet {
        is_zero: bool,
    },
    /// The journal or one of its logs had an error that leaves records in the journal alone.
    Froze,
    VolumeOpened,
    VolumeFilled,
    VolumeFailed,
    RecordChanged(VolumeRecord),
    SyncfsFailed,
    PolicySet(WritePolicy),
    Stopping,
}

/// The state of a journal. It has eight bytes, so that [`SharedMode`] needs no lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(align(8))]
pub(super) struct JournalMode {
    intake: Intake,
    pub(super) volume: VolumeUse,
    pub(super) record: VolumeRecord,
    pub(super) policy: WritePolicy,
    /// `syncfs` reports an error only once, so a later success would prove nothing.
    pub(super) has_syncfs_failed: bool,
    /// Whether the maintenance threads must end.
    pub(super) is_stopping: bool,
    /// An atomic value may have no padding.
    _filler: u8,
}

const _: () = assert!(size_of::<JournalMode>() == size_of::<u64>());

impl JournalMode {
    #[must_use]
    fn after(mut self, event: JournalEvent) -> Self {
        use VolumeUse::{Absent, Failed, Full, Used};
        match event {
            JournalEvent::CapacitySet { .. } if self.is_frozen() => {}
            JournalEvent::CapacitySet { is_zero: true } => self.intake = Intake::Disabled,
            JournalEvent::CapacitySet { is_zero: false } => self.intake = Intake::Enabled,
            JournalEvent::Froze => self.intake = Intake::Frozen,
            JournalEvent::VolumeOpened if self.volume == Absent => self.volume = Used,
            JournalEvent::VolumeFilled if self.volume == Used => self.volume = Full,
            JournalEvent::VolumeFailed if self.is_on_volume() => self.volume = Failed,
            JournalEvent::VolumeOpened | JournalEvent::VolumeFilled | JournalEvent::VolumeFailed => {}
            JournalEvent::RecordChanged(record) => self.record = record,
            JournalEvent::SyncfsFailed => self.has_syncfs_failed = true,
            JournalEvent::PolicySet(policy) => self.policy = policy,
            JournalEvent::Stopping => self.is_stopping = true,
        }
        self
    }

    /// Whether a new group may be prepared.
    pub(super) fn takes_entries(self) -> bool {
        self.intake == Intake::Enabled && !self.has_failed()
    }

    /// Whether no group may be written again, not even a prepared one. An earlier group may be missing before it.
    pub(super) fn has_failed(self) -> bool {
        self.is_frozen() || self.volume == VolumeUse::Failed
    }

    /// Whether the files must stay unchanged for the next startup.
    pub(super) fn is_frozen(self) -> bool {
        self.intake == Intake::Frozen
    }

    /// Whether the files are on the volume.
    pub(super) fn is_on_volume(self) -> bool {
        matches!(self.volume, VolumeUse::Used | VolumeUse::Full | VolumeUse::Failed)
    }

    /// Whether a startup after a crash may need the volume.
    pub(super) fn needs_volume(self) -> bool {
        self.is_on_volume() && self.record != VolumeRecord::Obsolete
    }

    /// Whether the volume is not open, has failed, or has no space for a first file.
    pub(super) fn cannot_use_volume(self, has_files: bool) -> bool {
        match self.volume {
            VolumeUse::Used => false,
            VolumeUse::Full => !has_files,
            VolumeUse::Absent | VolumeUse::Failed => true,
        }
    }
}

/// A journal's mode, which any thread reads and changes as one atomic value.
#[derive(Debug, Default)]
pub(super) struct SharedMode(AtomicCell<JournalMode>);

impl SharedMode {
    pub(super) fn get(&self) -> JournalMode {
        self.0.load()
    }

    /// Applies an event, and returns the new mode if the event has changed it. So one caller reports each change.
    pub(super) fn apply(&self, event: JournalEvent) -> Option<JournalMode> {
        let change = |mode: JournalMode| Some(mode.after(event)).filter(|&next| next != mode);
        self.0.fetch_update(change).ok().map(|before| before.after(event))
    }
}

#[cfg(test)]
mod tests;
