//! The scheduling plugins, by the names that `KubeSchedulerConfiguration` has for them.

macro_rules! plugins {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A scheduling plugin. Most filter nodes, score them, or both.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum Plugin {
            $($(#[$doc])* $name,)*
        }

        impl Plugin {
            pub const ALL: [Self; 20] = [$(Self::$name,)*];

            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }
        }
    };
}

plugins! {
    SchedulingGates,
    PrioritySort,
    NodeUnschedulable,
    NodeName,
    TaintToleration,
    NodeAffinity,
    NodePorts,
    NodeResourcesFit,
    VolumeRestrictions,
    NodeVolumeLimits,
    VolumeBinding,
    VolumeZone,
    PodTopologySpread,
    InterPodAffinity,
    DynamicResources,
    DefaultPreemption,
    NodeResourcesBalancedAllocation,
    /// Forestay's own: prefers nodes with a low measured usage.
    NodeResourcesLeastUsed,
    ImageLocality,
    DefaultBinder,
}

impl Plugin {
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|plugin| plugin.name() == name)
    }

    /// Its weight among the scores by default; 0 if it scores no nodes.
    pub fn default_weight(self) -> i64 {
        match self {
            Self::TaintToleration => 3,
            Self::NodeAffinity
            | Self::PodTopologySpread
            | Self::InterPodAffinity
            | Self::DynamicResources
            | Self::NodeResourcesLeastUsed => 2,
            Self::NodeResourcesFit | Self::NodeResourcesBalancedAllocation | Self::ImageLocality => 1,
            _ => 0,
        }
    }

    /// Whether it refuses nodes that do not fit a pod.
    pub fn is_filter(self) -> bool {
        (Self::NodeUnschedulable..=Self::DynamicResources).contains(&self)
    }
}

/// A set of plugins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PluginSet(u32);

impl PluginSet {
    pub fn contains(self, plugin: Plugin) -> bool {
        self.0 & (1 << plugin as u32) != 0
    }

    pub fn insert(&mut self, plugin: Plugin) {
        self.0 |= 1 << plugin as u32;
    }
}

impl FromIterator<Plugin> for PluginSet {
    fn from_iter<I: IntoIterator<Item = Plugin>>(plugins: I) -> Self {
        let mut set = Self::default();
        plugins.into_iter().for_each(|plugin| set.insert(plugin));
        set
    }
}
