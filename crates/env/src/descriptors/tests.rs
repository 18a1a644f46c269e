//! Tests of the bounded disk: files are created, replaced and removed while only a few may be open.

use std::sync::atomic::AtomicUsize;

use proptest::prelude::*;

use super::*;
use crate::Rng;
use crate::sim::SimDisk;

/// A disk that counts its open files.
#[derive(Debug)]
struct CountingDisk {
    disk: Arc<dyn Disk>,
    open: Arc<AtomicUsize>,
    most: Arc<AtomicUsize>,
    knows_links: bool,
}

#[derive(Debug)]
struct CountedFile {
    file: Box<dyn File>,
    open: Arc<AtomicUsize>,
}

impl Drop for CountedFile {
    fn drop(&mut self) {
        self.open.fetch_sub(1, Ordering::Relaxed);
    }
}

impl File for CountedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn reserve_zeroed(&self, to: u64) -> io::Result<()> {
        self.file.reserve_zeroed(to)
    }
}

impl Disk for CountingDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        let file = self.disk.open(path, how)?;
        let open = self.open.fetch_add(1, Ordering::Relaxed) + 1;
        self.most.fetch_max(open, Ordering::Relaxed);
        Ok(Box::new(CountedFile { file, open: Arc::clone(&self.open) }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        match self.knows_links {
            true => self.disk.link(from, to),
            false => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.disk.lock(path)
    }
}

/// Makes a disk with at most `max` files open for reading. Also returns a counter of the most files that were open at
/// the same time.
fn bounded(max: usize, knows_links: bool) -> (BoundedDisk, Arc<AtomicUsize>) {
    let most = Arc::new(AtomicUsize::new(0));
    let disk = SimDisk::new(Rng::from_seed(1)).mount();
    let counting = CountingDisk { disk, open: Arc::default(), most: Arc::clone(&most), knows_links };
    (BoundedDisk::new(Arc::new(counting), max), most)
}

fn write(disk: &dyn Disk, path: &Path, content: u64) {
    let file = disk.open(path, Open::Create).expect("made");
    file.write_at(&content.to_le_bytes(), 0).expect("written");
}

fn read(file: &dyn File) -> u64 {
    let mut content = [0; 8];
    file.read_exact_at(&mut content, 0).expect("read");
    u64::from_le_bytes(content)
}

fn path(name: u64) -> PathBuf {
    format!("/{name}").into()
}

#[test]
fn emptying_a_directory_again_spares_a_removed_file_that_is_open() {
    let (disk, _) = bounded(1, true);
    let files = [1, 2, 3].map(|name| {
        write(&disk, &path(name), name);
        disk.open(&path(name), Open::Read).unwrap()
    });
    disk.remove(&path(1)).unwrap();
    for name in disk.list(Path::new("/")).unwrap() {
        disk.remove(&Path::new("/").join(name)).unwrap();
    }
    assert_eq!(files.map(|file| read(&*file)), [1, 2, 3]);
}

#[test]
fn a_thousand_files_are_read_through_four_descriptors() {
    let (disk, most) = bounded(4, true);
    let files: Vec<_> = (0..1_000)
        .map(|name| {
            write(&disk, &path(name), name);
            disk.open(&path(name), Open::Read).expect("opened")
        })
        .collect();
    for _ in 0..2 {
        assert!(files.iter().zip(0..).all(|(file, name)| read(&**file) == name));
    }
    assert!(most.load(Ordering::Relaxed) <= 5, "one is opened before another one is closed");
}

#[test]
fn a_file_that_is_read_again_and_again_stays_open() {
    let (disk, _) = bounded(3, true);
    (0..100).for_each(|name| write(&disk, &path(name), name));
    let popular = disk.open(&path(0), Open::Read).expect("opened");
    for name in 1..100 {
        let other = disk.open(&path(name), Open::Read).expect("opened");
        assert_eq!((read(&*other), read(&*popular)), (name, 0));
        let popular = alive(disk.readers.lock().get(&path(0)).cloned());
        assert!(popular[0].state.lock().file.is_some(), "after {name} others");
    }
}

#[derive(Clone, Debug)]
enum Step {
    /// Creates the file if it is missing, and opens it.
    Open(u64),
    /// Drops one of the open files.
    Close(usize),
    Remove(u64),
    Rename(u64, u64),
}

fn step() -> impl Strategy<Value = Step> {
    let name = || 0..4_u64;
    prop_oneof![
        3 => name().prop_map(Step::Open),
        1 => (0..8_usize).prop_map(Step::Close),
        2 => name().prop_map(Step::Remove),
        1 => (name(), name()).prop_map(|(from, to)| Step::Rename(from, to)),
    ]
}

proptest! {
    /// A reader sees the file that it opened, even after the file was removed, renamed or replaced.
    #[test]
    fn readers_keep_their_files(
        steps in prop::collection::vec(step(), 1..60),
        max in 1..4_usize,
        knows_links in any::<bool>(),
    ) {
        let (disk, _) = bounded(max, knows_links);
        let mut names: BTreeMap<u64, u64> = BTreeMap::new();
        let mut open: Vec<(Box<dyn File>, u64)> = Vec::new();
        for (step, content) in steps.into_iter().zip(100..) {
            match step {
                Step::Open(name) => {
                    let content = *names.entry(name).or_insert_with(|| {
                        write(&disk, &path(name), content);
                        content
                    });
                    open.push((disk.open(&path(name), Open::Read).expect("there"), content));
                }
                Step::Close(at) if at < open.len() => drop(open.swap_remove(at)),
                Step::Close(_) => {}
                Step::Remove(name) => prop_assert_eq!(disk.remove(&path(name)).is_ok(), names.remove(&name).is_some()),
                Step::Rename(from, to) if from == to => {}
                Step::Rename(from, to) => match names.remove(&from) {
                    None => prop_assert!(disk.rename(&path(from), &path(to)).is_err()),
                    Some(moved) => {
                        disk.rename(&path(from), &path(to)).expect("there");
                        names.insert(to, moved);
                    }
                },
            }
            for (file, content) in &open {
                prop_assert_eq!(read(&**file), *content);
            }
        }
        open.clear();
        prop_assert_eq!(disk.disk.list(Path::new("/")).expect("listed").len(), names.len(), "nothing is left over");
    }
}
