//! The records of streams groups, which have key versions 1010 to 1015.
//!
//! The schemas are Ottla's own, so their key versions are far from Kafka's. A key holds the group id and, for a member's
//! records, the member id. Values have version 0 and use the flexible encoding, so later versions can add tagged fields.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;

use super::{
    tasks::{CurrentTasks, HeldTask, HeldTasks, TargetTasks, TaskId, TaskRole},
    topology::{InternalTopic, Subtopology, Topology},
};
use crate::{
    group::{
        ids::{GroupEpoch, GroupId, InstanceId, MemberId},
        records::RecordError,
    },
    wire::{WireReader, WireWriter},
};

const GROUP: i16 = 1010;
const TOPOLOGY: i16 = 1011;
const MEMBER: i16 = 1012;
/// The key version of the record that completes a target assignment.
pub(in super::super) const TARGET_EPOCH: i16 = 1013;
const TARGET: i16 = 1014;
const CURRENT: i16 = 1015;

/// The epoch of a new group and of its empty target assignment. It is not 0, because members that wait for the first
/// assignment get this epoch, and a member that sends 0 is joining.
pub(super) const FIRST_EPOCH: GroupEpoch = GroupEpoch(1);

/// The group epoch, and the inputs from which that epoch's target assignment is computed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsGroupMetadata {
    pub(super) epoch: GroupEpoch,
    pub(super) metadata_hash: i64,
    /// Whether all topics exist with the right partition counts.
    pub(super) is_ready: bool,
    pub(super) standby_replicas: i32,
    /// The member that asked the whole application to shut down.
    pub(super) shutdown_requester: Option<MemberId>,
}

impl Default for StreamsGroupMetadata {
    fn default() -> Self {
        Self {
            epoch: FIRST_EPOCH,
            metadata_hash: 0,
            is_ready: false,
            standby_replicas: 0,
            shutdown_requester: None,
        }
    }
}

/// The address at which an application instance serves interactive queries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct UserEndpoint {
    pub(super) host: Arc<str>,
    pub(super) port: u16,
}

/// The information that a member has sent about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsMemberMetadata {
    pub(super) instance_id: Option<InstanceId>,
    pub(super) rack_id: Option<Arc<str>>,
    pub(super) client_id: Arc<str>,
    pub(super) client_host: Arc<str>,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) topology_epoch: i32,
    pub(super) process_id: Arc<str>,
    pub(super) endpoint: Option<UserEndpoint>,
    pub(super) tags: BTreeMap<Arc<str>, Arc<str>>,
}

/// A change to one key of a streams group. `None` is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamsGroupChange {
    /// The group's epoch.
    Group(Option<StreamsGroupMetadata>),
    /// The group's topology.
    Topology(Option<Arc<Topology>>),
    /// A member.
    Member(MemberId, Option<Arc<StreamsMemberMetadata>>),
    /// The group epoch for which the target assignment was computed.
    TargetEpoch(Option<GroupEpoch>),
    /// A member's target assignment.
    Target(MemberId, Option<Arc<TargetTasks>>),
    /// A member's epoch and current assignment.
    Current(MemberId, Option<Arc<CurrentTasks>>),
}

impl StreamsGroupChange {
    /// Whether this key version belongs to a streams group.
    pub(in super::super) fn has_key(version: i16) -> bool {
        (GROUP..=CURRENT).contains(&version)
    }

    /// Decodes the rest of a key after the group id, and the value.
    pub(in super::super) fn decode(
        version: i16,
        mut key: WireReader<'_>,
        value: Option<&[u8]>,
    ) -> Result<Self, RecordError> {
        let change = match version {
            GROUP => Self::Group(read_value(version, value)?),
            TOPOLOGY => Self::Topology(read_value(version, value)?.map(Arc::new)),
            MEMBER => Self::Member(key.string()?.into(), read_value(version, value)?.map(Arc::new)),
            TARGET_EPOCH => Self::TargetEpoch(read_value(version, value)?.map(positive).transpose()?),
            TARGET => {
                let tasks = read_value(version, value)?.map(|BySubtopology(tasks)| Arc::new(tasks));
                Self::Target(key.string()?.into(), tasks)
            }
            CURRENT => Self::Current(key.string()?.into(), read_value(version, value)?.map(Arc::new)),
            _ => return Err(RecordError::UnsupportedKey(version)),
        };
        key.end()?;
        Ok(change)
    }

    /// Writes the key and returns the value, which is `None` for a tombstone.
    pub(in super::super) fn encode(&self, group: &GroupId, key: &mut WireWriter) -> Option<Bytes> {
        let (version, member) = self.key();
        key.i16(version);
        key.string(group.as_str());
        if let Some(member) = member {
            key.string(member);
        }
        self.encode_value()
    }

    fn key(&self) -> (i16, Option<&str>) {
        match self {
            Self::Group(_) => (GROUP, None),
            Self::Topology(_) => (TOPOLOGY, None),
            Self::Member(member, _) => (MEMBER, Some(member.as_str())),
            Self::TargetEpoch(_) => (TARGET_EPOCH, None),
            Self::Target(member, _) => (TARGET, Some(member.as_str())),
            Self::Current(member, _) => (CURRENT, Some(member.as_str())),
        }
    }

    fn encode_value(&self) -> Option<Bytes> {
        let mut writer = WireWriter::default();
        writer.i16(0);
        writer.flexible = true;
        match self {
            Self::Group(value) => value.as_ref()?.write(&mut writer),
            Self::Topology(value) => value.as_ref()?.write(&mut writer),
            Self::Member(_, value) => value.as_ref()?.write(&mut writer),
            Self::TargetEpoch(value) => value.as_ref()?.write(&mut writer),
            Self::Target(_, value) => write_tasks(value.as_ref()?, &mut writer),
            Self::Current(_, value) => value.as_ref()?.write(&mut writer),
        }
        writer.no_tagged_fields();
        Some(writer.finish())
    }

    /// Whether the change is a tombstone.
    pub fn is_tombstone(&self) -> bool {
        matches!(
            self,
            Self::Group(None)
                | Self::Topology(None)
                | Self::Member(_, None)
                | Self::TargetEpoch(None)
                | Self::Target(_, None)
                | Self::Current(_, None)
        )
    }
}

fn read_value<T: Field>(key: i16, value: Option<&[u8]>) -> Result<Option<T>, RecordError> {
    let Some(value) = value else {
        return Ok(None);
    };
    let mut reader = WireReader::new(value);
    let version = reader.i16()?;
    if version != 0 {
        return Err(RecordError::UnsupportedValue { key, version });
    }
    reader.flexible = true;
    let value = T::read(&mut reader)?;
    reader.tagged_fields()?;
    reader.end()?;
    Ok(Some(value))
}

fn positive(epoch: GroupEpoch) -> Result<GroupEpoch, RecordError> {
    if epoch >= FIRST_EPOCH {
        Ok(epoch)
    } else {
        Err(RecordError::Epoch(epoch.0))
    }
}

/// A part of a record's value. Each takes at least one byte, so the input bounds every collection that is read.
trait Field: Sized {
    fn write(&self, writer: &mut WireWriter);
    fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError>;
}

/// Implements [`Field`] for a type that converts to and from one of the wire's primitives.
macro_rules! primitive {
    ($($type:ty: $method:ident, $to:expr, $from:expr;)*) => {$(
        impl Field for $type {
            fn write(&self, writer: &mut WireWriter) {
                writer.$method($to(self));
            }

            fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
                Ok($from(reader.$method()?))
            }
        }
    )*};
}

primitive! {
    i16: i16, Clone::clone, std::convert::identity;
    i32: i32, Clone::clone, std::convert::identity;
    i64: i64, Clone::clone, std::convert::identity;
    u16: i16, |port: &u16| port.cast_signed(), i16::cast_unsigned;
    bool: i8, |flag: &bool| i8::from(*flag), |byte| byte != 0;
    GroupEpoch: i32, |epoch: &GroupEpoch| epoch.0, GroupEpoch;
    TaskRole: i8, |role: &TaskRole| *role as i8, |byte| match byte {
        0 => TaskRole::Active,
        2 => TaskRole::Warmup,
        _ => TaskRole::Standby,
    };
    Arc<str>: string, AsRef::as_ref, Arc::from;
    MemberId: string, MemberId::as_str, MemberId::from;
    InstanceId: string, InstanceId::as_str, InstanceId::from;
}

/// Implements [`Field`] for a struct. The list is the stored order of its fields, and must never change.
macro_rules! fields {
    ($($type:ty { $($field:ident $(: $check:ident)?),* })*) => {$(
        impl Field for $type {
            fn write(&self, writer: &mut WireWriter) {
                $(self.$field.write(writer);)*
            }

            fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
                $(
                    let $field = Field::read(reader)?;
                    $(let $field = $check($field)?;)?
                )*
                Ok(Self { $($field),* })
            }
        }
    )*};
}

fields! {
    StreamsGroupMetadata { epoch: positive, metadata_hash, is_ready, standby_replicas, shutdown_requester }
    Subtopology { sources, repartition_sources, repartition_sinks, changelogs, copartition_groups }
    InternalTopic { partitions, replication_factor, configs }
    StreamsMemberMetadata {
        instance_id, rack_id, client_id, client_host, rebalance_timeout_ms, topology_epoch, process_id, endpoint, tags
    }
    UserEndpoint { host, port }
    HeldTask { role, since }
}

impl Field for Topology {
    fn write(&self, writer: &mut WireWriter) {
        self.epoch.write(writer);
        self.subtopologies.write(writer);
    }

    fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
        Ok(Self::new(Field::read(reader)?, Field::read(reader)?))
    }
}

impl<T: Field> Field for Option<T> {
    fn write(&self, writer: &mut WireWriter) {
        self.is_some().write(writer);
        if let Some(value) = self {
            value.write(writer);
        }
    }

    fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
        bool::read(reader)?.then(|| T::read(reader)).transpose()
    }
}

impl<T: Field + Ord> Field for BTreeSet<T> {
    fn write(&self, writer: &mut WireWriter) {
        writer.count(self.len());
        for item in self {
            item.write(writer);
        }
    }

    fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
        (0..reader.count()?).map(|_| T::read(reader)).collect()
    }
}

impl<K: Field + Ord, V: Field> Field for BTreeMap<K, V> {
    fn write(&self, writer: &mut WireWriter) {
        writer.count(self.len());
        for (key, value) in self {
            key.write(writer);
            value.write(writer);
        }
    }

    fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
        let entries = 0..reader.count()?;
        entries
            .map(|_| Ok((K::read(reader)?, V::read(reader)?)))
            .collect()
    }
}

/// Tasks in their stored form, which names each subtopology once.
struct BySubtopology<V>(BTreeMap<TaskId, V>);

type StoredTasks<V> = BTreeMap<Arc<str>, BTreeMap<i32, V>>;

fn write_tasks<V: Field + Copy>(tasks: &BTreeMap<TaskId, V>, writer: &mut WireWriter) {
    let mut stored = StoredTasks::new();
    for (task, value) in tasks {
        let partitions = stored.entry(Arc::clone(&task.subtopology)).or_default();
        partitions.insert(task.partition, *value);
    }
    stored.write(writer);
}

impl<V: Field + Copy> Field for BySubtopology<V> {
    fn write(&self, writer: &mut WireWriter) {
        write_tasks(&self.0, writer);
    }

    fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
        let mut tasks = BTreeMap::new();
        for (subtopology, partitions) in StoredTasks::<V>::read(reader)? {
            for (partition, value) in partitions {
                if partition < 0 {
                    return Err(RecordError::Partition(partition));
                }
                tasks.insert(TaskId::new(&subtopology, partition), value);
            }
        }
        Ok(Self(tasks))
    }
}

impl Field for CurrentTasks {
    fn write(&self, writer: &mut WireWriter) {
        self.epoch.write(writer);
        self.previous_epoch.write(writer);
        self.awaits_release.write(writer);
        write_tasks(&self.assigned, writer);
        write_tasks(&self.revoking, writer);
    }

    fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
        let tasks = |reader: &mut WireReader<'_>| -> Result<HeldTasks, RecordError> {
            Ok(BySubtopology::read(reader)?.0)
        };
        Ok(Self {
            epoch: Field::read(reader)?,
            previous_epoch: Field::read(reader)?,
            awaits_release: Field::read(reader)?,
            assigned: tasks(reader)?,
            revoking: tasks(reader)?,
        })
    }
}
