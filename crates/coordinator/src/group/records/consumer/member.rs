//! The record for a member's metadata and subscription (key 5).

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;

use super::super::{super::ids::InstanceId, RecordError};
use crate::wire::{WireReader, WireWriter};

/// The tagged field number of the metadata that only classic protocol members have.
const CLASSIC: u32 = 0;

/// A member's metadata and subscription, accumulated from its heartbeats or taken from its last JoinGroup request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberSubscription {
    /// Its `group.instance.id`, if it is a static member.
    pub instance_id: Option<InstanceId>,
    /// Its `client.rack`.
    pub rack_id: Option<Arc<str>>,
    /// The client id of its last request.
    pub client_id: Arc<str>,
    /// The client address from which the member's last request came.
    pub client_host: Arc<str>,
    /// The topics that it subscribes to by name.
    pub topics: BTreeSet<Arc<str>>,
    /// The regular expression that it also subscribes to. It is never empty.
    pub pattern: Option<Arc<str>>,
    /// The time within which it must revoke partitions, in milliseconds.
    pub rebalance_timeout_ms: i32,
    /// The server-side assignor that it requests.
    pub server_assignor: Option<Arc<str>>,
    /// The additional metadata of a member that uses the classic protocol.
    pub classic: Option<ClassicProtocols>,
}

/// The additional metadata from a classic member's JoinGroup request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClassicProtocols {
    /// The session timeout, in milliseconds.
    pub session_timeout_ms: i32,
    /// The supported protocols, in order of preference.
    pub protocols: Vec<SupportedProtocol>,
}

/// A protocol that a classic member supports, with the member's metadata for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SupportedProtocol {
    /// The protocol name.
    pub name: Arc<str>,
    /// The member's metadata for this protocol. For a consumer, this is its subscription.
    pub metadata: Bytes,
}

impl MemberSubscription {
    pub(super) fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
        let instance_id = reader.nullable_string()?.map(InstanceId::from);
        let rack_id = reader.nullable_string()?.map(Arc::from);
        let client_id = reader.string()?.into();
        let client_host = reader.string()?.into();
        // Each element consumes input, so a bogus count fails at the end of the record.
        let mut topics = BTreeSet::new();
        for _ in 0..reader.count()? {
            topics.insert(reader.string()?.into());
        }
        let pattern = reader.nullable_string()?.filter(|pattern| !pattern.is_empty());
        let pattern = pattern.map(Arc::from);
        let rebalance_timeout_ms = reader.i32()?;
        let server_assignor = reader.nullable_string()?.map(Arc::from);
        let mut classic = None;
        reader.known_tagged_fields(|tag, mut field| {
            if tag == CLASSIC {
                // A nullable struct starts with a byte that is 1 if it is present. For null, Kafka writes 0 or -1.
                if field.i8()? > 0 {
                    classic = Some(ClassicProtocols::read(&mut field)?);
                }
                field.end()?;
            }
            Ok::<_, RecordError>(())
        })?;
        Ok(Self {
            instance_id,
            rack_id,
            client_id,
            client_host,
            topics,
            pattern,
            rebalance_timeout_ms,
            server_assignor,
            classic,
        })
    }

    pub(super) fn write(&self, writer: &mut WireWriter) {
        writer.nullable_string(self.instance_id.as_ref().map(InstanceId::as_str));
        writer.nullable_string(self.rack_id.as_deref());
        writer.string(&self.client_id);
        writer.string(&self.client_host);
        writer.count(self.topics.len());
        for topic in &self.topics {
            writer.string(topic);
        }
        // Like Kafka, write a missing regular expression as an empty string.
        writer.string(self.pattern.as_deref().unwrap_or_default());
        writer.i32(self.rebalance_timeout_ms);
        writer.nullable_string(self.server_assignor.as_deref());
        match &self.classic {
            None => writer.no_tagged_fields(),
            Some(classic) => writer.tagged_field(CLASSIC, |field| {
                field.i8(1);
                classic.write(field);
            }),
        }
    }
}

impl ClassicProtocols {
    fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
        let session_timeout_ms = reader.i32()?;
        let mut protocols = Vec::new();
        for _ in 0..reader.count()? {
            let name = reader.string()?.into();
            let metadata = Bytes::copy_from_slice(reader.bytes()?);
            reader.tagged_fields()?;
            protocols.push(SupportedProtocol { name, metadata });
        }
        reader.tagged_fields()?;
        Ok(Self {
            session_timeout_ms,
            protocols,
        })
    }

    fn write(&self, writer: &mut WireWriter) {
        writer.i32(self.session_timeout_ms);
        writer.count(self.protocols.len());
        for protocol in &self.protocols {
            writer.string(&protocol.name);
            writer.bytes(&protocol.metadata);
            writer.no_tagged_fields();
        }
        writer.no_tagged_fields();
    }
}
