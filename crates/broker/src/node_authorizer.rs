//! The authorizer's settings that are in effect on a node: those of its file, within what the cluster has stored.

use std::sync::Arc;

use metadata::ClusterImage;
use metadata::configs::stored::{ReadBy, authorizer_in_effect, enforces_acls};
use parking_lot::RwLock;
use protocol::{BrokerId, Offset};
use security::acl::Authorizer;

/// Resolves the authorizer of one role of a node, once for each metadata image.
#[derive(Debug)]
pub struct NodeAuthorizer {
    role: ReadBy,
    node: BrokerId,
    file: Option<Arc<Authorizer>>,
    /// The latest result, and the offset of its image.
    latest: RwLock<Option<(Option<Offset>, Arc<Authorizer>)>>,
}

impl NodeAuthorizer {
    /// The authorizer of a broker whose file gives these settings.
    pub fn of_broker(node: BrokerId, file: Option<Arc<Authorizer>>) -> Arc<Self> {
        Self::new(ReadBy::Brokers, node, file)
    }

    /// The authorizer with which a controller serves admin clients.
    pub fn of_controller(node: BrokerId, file: Option<Arc<Authorizer>>) -> Arc<Self> {
        Self::new(ReadBy::Controllers, node, file)
    }

    fn new(role: ReadBy, node: BrokerId, file: Option<Arc<Authorizer>>) -> Arc<Self> {
        Arc::new(Self {
            role,
            node,
            file,
            latest: RwLock::default(),
        })
    }

    /// Whether the node's file has an authorizer.
    pub fn is_configured(&self) -> bool {
        self.file.is_some()
    }

    /// The settings that apply with `image`. Without any, every operation is allowed.
    pub fn at(&self, image: &ClusterImage) -> Option<Arc<Authorizer>> {
        let Some(file) = &self.file else {
            // Such a broker cannot register. A controller runs until it has confirmed that its metadata is current.
            let is_refused = self.role == ReadBy::Controllers && enforces_acls(image, self.role);
            return is_refused.then(Arc::default);
        };
        if let Some((offset, resolved)) = &*self.latest.read()
            && *offset == image.offset
        {
            return Some(Arc::clone(resolved));
        }
        let resolved = Arc::new(authorizer_in_effect(image, self.role, self.node, file));
        *self.latest.write() = Some((image.offset, Arc::clone(&resolved)));
        Some(resolved)
    }
}
