use crate::Writer::{Administrator, Controller, Node, Restore};
use crate::{CopyId, Record};

#[test]
fn each_transition_is_limited_to_its_writers() {
    let alone = Record::new("first", 0, "a", 1).claimed("a").with_peer(Some("b"));
    let joining = alone.with_peer_ready().joining();
    let paired = joining.paired();
    let restored = paired.restored("second");
    let cases = [
        (&paired, paired.claimed("a"), &[Node("a")][..]),
        (&paired, paired.claimed("b"), &[Node("b")]),
        (&paired, paired.claimed("c"), &[]),
        (&alone, alone.claimed("b"), &[]),
        (&joining, joining.claimed("b"), &[]),
        (&restored, restored.claimed("b"), &[]),
        (&joining, joining.paired(), &[Node("a")]),
        (&alone, alone.paired(), &[]),
        (&restored, restored.paired(), &[]),
        (&paired, paired.handed_over(), &[Node("a")]),
        (&joining, joining.handed_over(), &[]),
        (&alone, alone.with_peer(Some("c")), &[Controller, Administrator]),
        (&alone, alone.with_peer(Some("a")), &[]),
        (&joining, joining.with_peer(Some("c")), &[]),
        (&paired, paired.grown(2), &[Controller, Administrator]),
        (&paired, Record { size_bytes: 0, ..paired.touched() }, &[]),
        (&paired, Record { index: 1, ..paired.touched() }, &[]),
        (&alone, alone.forced("b"), &[Administrator]),
        (&paired, restored.clone(), &[Restore]),
        (&paired, alone.clone(), &[]),
    ];
    for (old, new, expected) in cases {
        let mut writers = vec![Node("a"), Node("b"), Node("c"), Controller, Administrator, Restore];
        writers.retain(|writer| old.permits(*writer, &new).is_ok());
        assert_eq!(writers, expected, "{old:?} to {new:?}");
    }
}

#[test]
fn copy_identities_do_not_change_between_versions() {
    assert_eq!(Record::new("first", 0, "a", 1).owner_copy, CopyId(3_590_277_130_072_504));
}
