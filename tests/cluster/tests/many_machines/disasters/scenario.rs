//! Generates the cluster and the steps of a run from its seed.

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

const STEPS: usize = 4;

#[derive(Clone, Debug, PartialEq)]
pub struct Scenario {
    pub layout: Layout,
    /// Whether the first master backs up every few seconds, and keeps only the newest backup.
    pub has_short_retention: bool,
    pub steps: Vec<Step>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Layout {
    /// `forestay up` on m1.
    OneMachine,
    /// The master m1, and the nodes w1 and w2.
    OneMaster,
    /// The masters m1, m2 and m3, and the nodes m2 and w1.
    ThreeMasters,
    /// `forestay up` on m1, and `forestay up --join` on m2 and m3, after [`Step::Grow`].
    Grown,
}

/// A command is interrupted by a power cut of its machine.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Cut {
    Never,
    AfterMillis(u32),
    /// As soon as the command has written this entry of the data directory.
    AfterWriting(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum RestoreMethod {
    InPlace,
    AfterReset,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Target {
    FirstMaster,
    /// The node that runs the application.
    DatabaseNode,
    All,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Step {
    Backup(Cut),
    /// Restores the last manual backup, whatever has happened since.
    Restore(RestoreMethod, Cut),
    DeleteClaimAndRestore(RestoreMethod),
    DeleteNamespaceAndUndo,
    /// m2 and m3 lose power, and return after m1 has been recovered.
    LoseMajority(Cut),
    /// m3 is destroyed.
    LoseMaster,
    /// The application's node is destroyed.
    LoseNode,
    /// As above, but the operator first lets the application start with an empty claim.
    LoseNodeAndRecreateClaim,
    ResetNodeAndJoin,
    /// m2 and m3 join the only machine.
    Grow,
    MoveVolume(Cut),
    RotateCa(Cut),
    RotateEncryption(Cut),
    Upgrade(Cut),
    ChangeAddress(Target),
    FillDisk(Target),
    PowerCut(Target),
}

impl Layout {
    pub fn masters(self) -> &'static [&'static str] {
        match self {
            Self::OneMachine | Self::OneMaster => &["m1"],
            Self::ThreeMasters | Self::Grown => &["m1", "m2", "m3"],
        }
    }

    /// The application starts on the first node.
    pub fn nodes(self) -> &'static [&'static str] {
        match self {
            Self::OneMachine => &["m1"],
            Self::OneMaster => &["w1", "w2"],
            Self::ThreeMasters => &["m2", "w1"],
            Self::Grown => &["m1", "m2", "m3"],
        }
    }
}

impl Scenario {
    pub fn from_seed(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let layout = *[Layout::OneMachine, Layout::OneMaster, Layout::ThreeMasters].choose(&mut random).unwrap();
        let mut steps: Vec<Step> = (0..STEPS).map(|_| step(layout, &mut random)).collect();
        let has_short_retention = random.random_bool(0.3);
        if seed.is_multiple_of(2) {
            let cut =
                if random.random_bool(0.4) { Cut::AfterMillis(random.random_range(20..5000)) } else { Cut::Never };
            let mut faults = vec![Step::LoseNode, Step::PowerCut(Target::All), Step::DeleteNamespaceAndUndo];
            if layout == Layout::OneMachine {
                steps.push(Step::Grow);
                faults.extend([Step::LoseMaster, Step::LoseMajority(Cut::Never), Step::Upgrade(Cut::Never)]);
            }
            steps.extend([Step::MoveVolume(cut), *faults.choose(&mut random).unwrap()]);
        }
        Self { layout, has_short_retention, steps }
    }
}

fn step(layout: Layout, random: &mut StdRng) -> Step {
    let is_cut = random.random_bool(0.4);
    let mut cut_within = |millis| if is_cut { Cut::AfterMillis(random.random_range(20..millis)) } else { Cut::Never };
    let (early_cut, late_cut) = (cut_within(800), cut_within(5000));
    let entry = *["pki/ca.crt", "cluster-flags", "store"].choose(random).unwrap();
    let method = *[RestoreMethod::InPlace, RestoreMethod::AfterReset].choose(random).unwrap();
    let machine = *[Target::FirstMaster, Target::DatabaseNode].choose(random).unwrap();
    let mut candidates = vec![
        Step::Backup(early_cut),
        Step::Restore(method, if is_cut { Cut::AfterWriting(entry) } else { Cut::Never }),
        Step::DeleteClaimAndRestore(method),
        Step::DeleteNamespaceAndUndo,
        Step::RotateCa(late_cut),
        Step::RotateEncryption(early_cut),
        Step::Upgrade(late_cut),
        Step::ChangeAddress(machine),
        Step::FillDisk(machine),
        Step::PowerCut(*[machine, Target::All].choose(random).unwrap()),
    ];
    if layout != Layout::OneMachine {
        candidates.extend([Step::LoseNode, Step::LoseNodeAndRecreateClaim, Step::ResetNodeAndJoin]);
    }
    if layout == Layout::ThreeMasters {
        candidates.extend([Step::LoseMajority(early_cut), Step::LoseMaster]);
    }
    *candidates.choose(random).unwrap()
}
