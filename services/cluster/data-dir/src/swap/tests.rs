use std::{collections::BTreeMap, os::unix::fs::symlink, sync::Barrier};

use forestay_machine::local_machine::LocalMachine;
use forestay_pki::keyring::Keyring;
use futures::FutureExt;
use tempfile::TempDir;

use super::*;
use crate::{staging::Staged, temporary_store::TemporaryStore};

/// The content of each file, by relative path.
type Tree = BTreeMap<String, String>;

const STORE_FILES: [&str; 2] = ["store/IDENTITY", "store/log/1"];
const UNTOUCHED: [&str; 4] = ["kubelet/volumes/pvc-1/rows", "node/pki/ca.crt", "backups/1/authorities", "node-name"];

fn write(root: &Path, names: &[&str], content: &str) {
    for path in names.iter().map(|name| root.join(name)) {
        create_private_dir(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
}

fn tree(root: &Path) -> Tree {
    let (mut found, mut directories) = (Tree::new(), vec![root.to_owned()]);
    while let Some(directory) = directories.pop() {
        for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
            let name = path.strip_prefix(root).unwrap().to_str().unwrap().to_owned();
            if path.is_dir() {
                directories.push(path);
            } else if !name.contains("/staged/") && !name.ends_with("LOCK") {
                found.insert(name, fs::read_to_string(path).unwrap());
            }
        }
    }
    found
}

/// In memory if possible, because the tests sync thousands of times.
fn empty_directory() -> TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

/// A data directory with everything that `swap` may replace.
fn old_master(swap: Swap) -> TempDir {
    let directory = empty_directory();
    write(directory.path(), &[FILES, &UNTOUCHED, &["joined", "backup-series", "pki/admin.crt"]].concat(), "old");
    if swap.plan().replaces != Replaces::Nothing {
        write(directory.path(), &["store/IDENTITY", "store/log/0"], "old");
    }
    directory
}

fn stage(swap: Swap, data_dir: &Path, content: &str) -> PathBuf {
    let staged = data_dir.join(swap.plan().scratch).join("staged");
    write(&staged, &[FILES, &STORE_FILES].concat(), content);
    staged
}

fn steps(swap: Swap, staged: &Path) -> Vec<Step<'_>> {
    Step::commit(staged).into_iter().chain(Step::install(swap)).chain(Step::CLEAN_UP).collect()
}

/// Runs the first `count` steps `times` times each, and leaves everything as a killed process does.
fn crash_after(swap: Swap, data_dir: &Path, count: usize, times: usize) {
    for step in &steps(swap, &stage(swap, data_dir, "first"))[..count] {
        (0..times).for_each(|_| step.run(swap, data_dir).unwrap());
    }
}

fn crash_points() -> impl Iterator<Item = (Swap, usize)> {
    Swap::ALL.into_iter().flat_map(|swap| (0..=steps(swap, Path::new("")).len()).map(move |count| (swap, count)))
}

fn run(swap: Swap, data_dir: &Path, content: &str) -> Result<()> {
    let lock = tokio::runtime::Builder::new_current_thread().enable_time().build()?.block_on(lock(data_dir))?;
    let scratch = Scratch::create(&data_dir.join(swap.plan().scratch))?;
    lock.swap(swap, &stage(swap, data_dir, content), scratch)
}

/// Does what a server does before it opens the store.
fn start(data_dir: &Path) -> Result<()> {
    let _lock = lock_if_present(data_dir).now_or_never().unwrap()?;
    unfinished::check_complete_or_new(data_dir)
}

/// The model: what an uninterrupted swap makes of `tree`.
fn expected(swap: Swap, mut tree: Tree, content: &str) -> Tree {
    let Plan { replaces, obsolete, .. } = swap.plan();
    match replaces {
        Replaces::Nothing if tree.contains_key(STORE_FILES[0]) => return tree,
        Replaces::Master => tree.retain(|name, _| UNTOUCHED.contains(&name.as_str())),
        _ => tree.retain(|name, _| !name.starts_with("store/") && !obsolete.contains(&name.as_str())),
    }
    tree.extend(FILES.iter().chain(&STORE_FILES).map(|name| ((*name).to_owned(), content.to_owned())));
    tree
}

fn expected_after_crash(swap: Swap, old: Tree, count: usize) -> Tree {
    let commit = if old.contains_key(STORE_FILES[0]) { 2 } else { 1 };
    if count < commit { old } else { expected(swap, old, "first") }
}

#[test]
fn start_after_a_crash_at_any_step_finds_the_old_or_the_new_state() {
    for ((swap, count), times) in crash_points().flat_map(|point| [(point, 1), (point, 2)]) {
        for directory in [old_master(swap), empty_directory()] {
            let (data_dir, case) = (directory.path(), format!("{swap:?}, {count} steps, {times} times"));
            let old = tree(data_dir);
            if old.is_empty() && swap.plan().replaces == Replaces::Store {
                continue;
            }
            let wanted = expected_after_crash(swap, old, count);
            crash_after(swap, data_dir, count, times);
            // An earlier version starts with any store that it finds.
            let mut visible = tree(data_dir);
            visible.retain(|name, _| !name.starts_with(swap.plan().directory));
            if swap.plan().replaces == Replaces::Store {
                assert!(STORE_FILES.iter().all(|name| visible.get(*name) == wanted.get(*name)), "{case}");
            } else {
                assert!(!master_state::has_store(data_dir) || visible == wanted, "{case}");
            }
            assert_eq!(start(data_dir).is_ok(), wanted.contains_key(STORE_FILES[0]), "{case}");
            assert_eq!(tree(data_dir), wanted, "{case}");
        }
    }
}

#[test]
fn any_operation_can_follow_a_crash_at_any_step() {
    for ((first, count), second) in crash_points().flat_map(|point| Swap::ALL.map(|second| (point, second))) {
        let (directory, case) = (old_master(first), format!("{first:?}, {count} steps, {second:?}"));
        let wanted = expected(second, expected_after_crash(first, tree(directory.path()), count), "second");
        crash_after(first, directory.path(), count, 1);
        assert_eq!(run(second, directory.path(), "second").is_ok(), wanted[STORE_FILES[0]] == "second", "{case}");
        assert_eq!(tree(directory.path()), wanted, "{case}");
    }
}

#[test]
fn operations_that_start_together_run_one_after_the_other() {
    for (a, b) in Swap::ALL.into_iter().flat_map(|a| Swap::ALL.map(|b| (a, b))) {
        let directory = old_master(a);
        let (data_dir, old, barrier) = (directory.path(), tree(directory.path()), &Barrier::new(2));
        std::thread::scope(|scope| {
            for (swap, content) in [(a, "a"), (b, "b")] {
                scope.spawn(move || {
                    barrier.wait();
                    assert!(matches!(run(swap, data_dir, content), Ok(()) | Err(Error::StoreExists(_))));
                });
            }
        });
        let orders = [expected(b, expected(a, old.clone(), "a"), "b"), expected(a, expected(b, old, "b"), "a")];
        assert!(orders.contains(&tree(data_dir)), "{a:?} and {b:?}");
    }
}

#[test]
fn leftovers_of_earlier_versions_block_the_start_until_a_swap() {
    for (swap, leftover) in [
        (Swap::Restore, ".restoring/trial/pki/ca.key"),
        (Swap::Import, ".importing/converted"),
        (Swap::Replace, "unfinished-restore"),
        (Swap::Reimport, "unfinished-import"),
    ] {
        let directory = empty_directory();
        write(directory.path(), &["pki/ca.key", leftover], "");
        assert!(start(directory.path()).unwrap_err().to_string().contains("did not finish"), "{leftover}");
        run(swap, directory.path(), "new").unwrap();
        start(directory.path()).unwrap();
        assert_eq!(tree(directory.path()), expected(swap, Tree::new(), "new"));
    }
}

#[test]
fn swap_that_failed_to_write_is_kept_until_it_completes() {
    for swap in Swap::ALL {
        let directory = old_master(swap);
        let (data_dir, store) = (directory.path(), directory.path().join(STORE));
        let (wanted, obstacle) =
            (expected(swap, tree(data_dir), "new"), files::draft_path(&data_dir.join("old-masters")));
        fs::create_dir(&obstacle).unwrap();
        assert!(run(swap, data_dir, "new").is_err() && start(data_dir).is_err(), "{swap:?}");
        fs::remove_dir(&obstacle).unwrap();
        // An earlier version creates a missing store.
        if fs::create_dir(&store).is_ok() {
            assert!(matches!(start(data_dir), Err(Error::TwoStores(..))), "{swap:?}");
            fs::remove_dir(&store).unwrap();
        }
        start(data_dir).unwrap();
        assert_eq!(tree(data_dir), wanted, "{swap:?}");
        assert!(!data_dir.join("joined").exists(), "{swap:?}");
    }
}

#[test]
fn open_store_is_not_replaced() {
    let directory = old_master(Swap::Recover);
    let (old, _open) = (tree(directory.path()), RocksDataDir::lock(&directory.path().join(STORE)).unwrap());
    assert!(run(Swap::Recover, directory.path(), "new").is_err());
    assert_eq!(tree(directory.path()), old);
}

#[test]
fn targets_of_links_are_not_changed() {
    let (directory, other) = (empty_directory(), old_master(Swap::Replace));
    let (data_dir, before) = (directory.path().join("link"), tree(other.path()));
    fs::create_dir(directory.path().join("data")).unwrap();
    symlink("data", &data_dir).unwrap();
    symlink(other.path(), Swap::Import.directory(&data_dir)).unwrap();
    start(&data_dir).unwrap();
    symlink(other.path().join(STORE), data_dir.join(STORE)).unwrap();
    assert!(matches!(run(Swap::Restore, &data_dir, "new"), Err(Error::StoreExists(_))));
    run(Swap::Replace, &data_dir, "new").unwrap();
    assert_eq!((tree(other.path()), tree(&data_dir)[STORE_FILES[0]].as_str()), (before, "new"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_usable_store_with_usable_keys_is_installed() {
    let directory = tempfile::tempdir().unwrap();
    let (data_dir, snapshot) = (directory.path(), directory.path().join("snapshot"));
    TemporaryStore::empty(data_dir.join("source"), 0).await.unwrap().save(&snapshot).await.unwrap();
    let verify = |damaged: &[&str]| {
        let staged = Staged::create(Swap::Import, data_dir, Scratch::create(&data_dir.join(IMPORT_SCRATCH))?)?;
        staged.create_store(&LocalMachine::on_loopback(data_dir), "m1", &snapshot, 0)?;
        fs::create_dir(staged.directories.pki())?;
        Keyring::load_or_create(&staged.directories.pki())?;
        write(&staged.directories.root, damaged, "damaged");
        staged.verify()
    };
    for damaged in ["store/IDENTITY", "pki/store-ca.key"] {
        assert!(verify(&[damaged]).is_err_and(|error| error.to_string().starts_with("cannot check")), "{damaged}");
    }
    assert!(matches!(verify(&["pki/other"]), Err(Error::UnknownFile(_))));
    verify(&[]).unwrap().swap(&lock(data_dir).await.unwrap()).unwrap();
    raft_store::StoppedMember::open(&data_dir.join(STORE)).unwrap();
    Keyring::load(&data_dir.join("pki")).unwrap();
}
