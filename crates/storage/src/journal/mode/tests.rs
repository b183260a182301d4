use super::JournalEvent::*;
use super::VolumeUse::*;
use super::*;

const ENABLE: JournalEvent = CapacitySet { is_zero: false };
const DISABLE: JournalEvent = CapacitySet { is_zero: true };
const EXPENSIVE: WritePolicy = WritePolicy {
    compresses: true,
    syncs_per_mib: 8,
};

fn events() -> [JournalEvent; 13] {
    [
        ENABLE,
        DISABLE,
        Froze,
        VolumeOpened,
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
    assert_eq!(modes.len(), 3 * 4 * 3 * 2 * 4);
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
                "the files move only when the volume is opened",
                next.is_on_volume() == (mode.is_on_volume() || event == VolumeOpened),
            ),
            (
                "only a stored record frees a startup from the volume",
                !mode.needs_volume() || next.needs_volume() || event == RecordChanged(VolumeRecord::Obsolete),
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
fn the_volume_is_used_until_it_has_an_error() {
    for (events, volume, cannot_use) in [
        (&[VolumeFailed][..], Absent, [true, true]),
        (&[VolumeOpened], Used, [false, false]),
        (&[VolumeOpened, VolumeFilled], Full, [true, false]),
        (&[VolumeOpened, VolumeFailed, VolumeFilled], Failed, [true, true]),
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
