//! What all parts of the agent share.

use std::ops::Deref;
use std::sync::Arc;

use farshore_runtime::frame::Frame;

use crate::kernel::SharedKernel;
use crate::link_state::LinkState;
use crate::memory::Memory;
use crate::recent::Recent;

#[derive(Clone)]
pub(crate) struct Agent {
    pub frame: Frame,
    pub node: String,
    pub kernel: SharedKernel,
    pub memory: Arc<Memory>,
    /// Of the resource that is being reconciled.
    pub recent: Arc<Recent>,
    pub link: Arc<LinkState>,
}

impl Deref for Agent {
    type Target = Frame;

    fn deref(&self) -> &Frame {
        &self.frame
    }
}

impl AsMut<Frame> for Agent {
    fn as_mut(&mut self) -> &mut Frame {
        &mut self.frame
    }
}
