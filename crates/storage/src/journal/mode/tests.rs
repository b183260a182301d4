use super::JournalEvent::*;
use super::VolumeUse::*;
use super::*;

const ENABLE: JournalEvent = CapacitySet { is_zero: false };
const DISABLE: JournalEvent = CapacitySet { is_zero: true };
const ALLOW: JournalEvent = LevelSet { allows_volume: true };
const FORBID: JournalEvent = LevelSet { allows_volume: false };
const EXPENSIVE: WritePolicy = WritePolicy {
    compresses: true,
    syncs_per_mib: 8,
};

fn events() -> [JournalEvent; 16] {
    [
        ENABLE,
        DISABLE,
        Froze,
        VolumeOpened,
        ALLOW,
        FORBID,
        ExtendedFormatAllowed,
        VolumeFilled,
        VolumeFailed,
        RecordChanged(VolumeRecord::Unknown),
        RecordChanged(VolumeRecord::Required),
        RecordChanged(VolumeRecord::Obsolete),
        SyncfsFailed,
        PolicySet(WritePolicy::default()),
        PolicySet(EXPENSIVE),
        Stopping,
    ]
}

/// Every state that a new journal can reach.
fn modes() -> Vec<JournalMode> {
    let (mut modes, mut visited) = (vec![JournalMode::default()], 0);
    while let Some(&mode) = modes.get(visited) {
        for next in events().map(|event| mode.after(event)) {
            if !modes.contains(&next) {
                modes.push(next);
            }
        }
        visited += 1;
    }
    modes
}

fn after(events: &[JournalEvent]) -> JournalMode {
    let mode = SharedMode::default();
    for &event in events {
        mode.apply(event);
    }
    mode.get()
}

#[test]
fn every_event_keeps_the_rules_in_every_state() {
    let modes = modes();
    assert_eq!(modes.len(), 3 * 7 * 3 * 2 * 8);
    for (mode, event) in modes.iter().flat_map(|&mode| events().map(|event| (mode, event))) {
        let next = mode.after(event);
        let rules = [
            ("a repeated event changes nothing", next.after(event) == next),
            (
                "only an error freezes the journal, and nothing thaws it",
                next.is_frozen() == (mode.is_frozen() || event == Froze),
            ),
            (
                "a failure is permanent",
                next.has_failed()
                    == (mode.has_failed()
                        || event == Froze
                        || (event == VolumeFailed && mode.is_on_volume())),
            ),
            (
                "an intact journal takes entries while it has a capacity",
                next.takes_entries()
                    == (!next.has_failed() && event != DISABLE && (mode.takes_entries() || event == ENABLE)),
            ),
            (
                "the files move only at the first level, before the journal is enabled",
                next.is_on_volume() == mode.is_on_volume()
                    || (event == ALLOW && mode.volume == Undecided && !mode.takes_entries()),
            ),
            (
                "only a stored record frees a startup from the volume",
                !mode.needs_volume() || next.needs_volume() || event == RecordChanged(VolumeRecord::Obsolete),
            ),
            (
                "the format is never restricted again",
                next.has_extended_format == (mode.has_extended_format || event == ExtendedFormatAllowed),
            ),
            (
                "compression needs the extended format",
                next.has_extended_format || !next.policy().compresses,
            ),
            (
                "a failed syncfs is never trusted again",
                next.has_syncfs_failed == (mode.has_syncfs_failed || event == SyncfsFailed),
            ),
            (
                "a stop is permanent",
                next.is_stopping == (mode.is_stopping || event == Stopping),
            ),
        ];
        for (rule, holds) in rules {
            assert!(holds, "{rule}: {event:?} in {mode:?}");
        }
    }
}

#[test]
fn the_volume_follows_the_first_level_and_its_errors() {
    for (events, volume, cannot_use) in [
        (&[ALLOW, VolumeFailed][..], Absent, [true, true]),
        (&[VolumeOpened], Undecided, [false, false]),
        (&[VolumeOpened, ALLOW, FORBID], Used, [false, false]),
        (&[VolumeOpened, FORBID, VolumeFailed], Declined, [true, true]),
        (&[VolumeOpened, FORBID, ALLOW], AwaitingRestart, [true, true]),
        (&[VolumeOpened, ENABLE, ALLOW], AwaitingRestart, [true, true]),
        (&[VolumeOpened, ALLOW, VolumeFilled], Full, [true, false]),
        (
            &[VolumeOpened, ALLOW, VolumeFailed, VolumeFilled],
            Failed,
            [true, true],
        ),
    ] {
        let mode = after(events);
        let found = [false, true].map(|has_files| mode.cannot_use_volume(has_files));
        assert_eq!((mode.volume, found), (volume, cannot_use), "{events:?}");
    }
}

#[test]
fn only_the_first_of_two_equal_events_is_a_change() {
    let mode = SharedMode::default();
    assert_eq!(mode.apply(Froze), Some(mode.get()));
    assert_eq!(mode.apply(Froze), None);
}
