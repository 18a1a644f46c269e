//! The release of each simulated node: the newest one or an older one. A node of the older release halts on every
//! format that only later ones have.

use meridian_env::Rng;
use meridian_types::ClusterVersion;

use super::SimCluster;

/// Draws the newest release or an older one.
pub(crate) struct ReleaseDraw {
    pub(crate) rng: Rng,
    pub(crate) older: ClusterVersion,
}

impl ReleaseDraw {
    pub(crate) fn draw(&self) -> ClusterVersion {
        if self.rng.chance(0.5) { ClusterVersion::NEWEST } else { self.older }
    }
}

impl SimCluster {
    /// Lets each restart of a node draw its release, until [`Self::install_newest_everywhere`].
    pub(crate) fn mix_releases(&mut self, draw: ReleaseDraw) {
        self.release_draw = Some(draw);
    }

    /// Installs a release on a node, and restarts it if it runs.
    pub(crate) fn install(&mut self, name: &str, version: ClusterVersion) {
        self.node_config(name).newest = version;
        if !self.is_down(name) {
            self.crash(name);
            self.restart(name);
        }
    }

    /// Installs the newest release on the nodes that have an older one.
    pub(crate) fn install_newest_everywhere(&mut self) {
        self.release_draw = None;
        for name in self.servers() {
            if self.has_older_release(&name) {
                self.install(&name, ClusterVersion::NEWEST);
            }
        }
    }

    /// Draws the release of a host that is about to restart, if releases are mixed.
    pub(super) fn draw_release(&self, name: &str) {
        if let (Some(draw), Some(mut config)) = (&self.release_draw, self.hosts[name].process.node_config()) {
            config.newest = draw.draw();
        }
    }

    /// True if a node of an older release has halted on a newer format, and tells its operator what to install. The
    /// cluster may write that format only once every node has run the newest release.
    pub(super) fn is_outdated(&self, name: &str, message: &str) -> bool {
        let mut nodes = self.hosts.values().filter(|host| host.process.node_config().is_some());
        self.has_older_release(name)
            && message.contains(&format!("install {}", ClusterVersion::NEWEST))
            && nodes.all(|host| host.process.has_run_newest.get())
    }

    fn has_older_release(&self, name: &str) -> bool {
        self.hosts[name].process.node_config().is_some_and(|config| config.newest < ClusterVersion::NEWEST)
    }
}
