//! Tests what other machines would show: many CPUs, no pidfd, and macOS' way to find processes.

use std::{fs, path::Path, process::Command};

use ringfence_cluster::Cluster;
use ringfence_harness::{TestCluster, binaries, skip, wait::poll};
use ringfence_machine::processes::{State, Table};
use rustix::process::Signal;

const MANY_CPUS: &str = "#include <string.h>
int sched_getaffinity(int pid, size_t size, void *set) { memset(set, 0, size); memset(set, 255, 192 / 8); return 0; }";

const NO_PIDFD: &str = "#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
__attribute__((constructor)) static void refuse_pidfds(void) {
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_pidfd_open, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {4, rules};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter)) abort();
}";

/// Compiles a library for `LD_PRELOAD`, and returns its path.
fn library(directory: &Path, source: &str) -> String {
    fs::write(directory.join("machine.c"), source).unwrap();
    let arguments = ["-shared", "-fPIC", "-o", "machine.so", "machine.c"];
    assert!(Command::new("cc").current_dir(directory).args(arguments).status().unwrap().success());
    directory.join("machine.so").display().to_string()
}

#[tokio::test]
async fn only_the_setting_gives_a_server_many_threads() {
    if ringfence_harness::lacks_linux("a preloaded library") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let many_cpus = library(directory.path(), MANY_CPUS);
    for (setting, has_many) in [("--unset=RINGFENCE_THREADS", false), ("RINGFENCE_THREADS=192", true)] {
        let builder = Cluster::builder().nodes(1).environment("LD_PRELOAD", &many_cpus);
        let cluster = TestCluster::of(builder.through(1, vec!["env".to_owned(), setting.to_owned()])).await;
        let threads = fs::read_dir(format!("/proc/{}/task", cluster.pid(1))).unwrap().count();
        assert_eq!(threads >= 192, has_many, "{threads} threads with {setting}");
    }
}

#[test]
fn the_local_cluster_stops_on_a_kernel_without_pidfd() {
    if ringfence_harness::lacks_linux("seccomp") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let no_pidfd = library(directory.path(), NO_PIDFD);
    let run = |preloaded: &str, arguments: &[&str]| {
        let mut tool = Command::new(binaries::tool());
        tool.env("RINGFENCED", binaries::server()).env("LD_PRELOAD", preloaded);
        tool.arg("--directory").arg(directory.path().join("cluster")).args(arguments).output().unwrap()
    };
    let up = run(&no_pidfd, &["up", "--nodes=1", "--free-ports"]);
    for output in [up, run(&no_pidfd, &["down"]), run("", &["wipe"])] {
        assert!(output.status.success(), "{output:?}");
    }
}

#[tokio::test]
async fn ps_follows_a_process_to_its_end() {
    if !Path::new("/bin/ps").exists() {
        return skip("needs /bin/ps");
    }
    let cluster = TestCluster::start(1).await;
    let process = cluster.node(1).process().unwrap();
    let own = Table::OWN.find(process.pid()).unwrap();
    let listed = Table::Ps.all().into_iter().find(|listed| listed.id == own.id).unwrap();
    assert_eq!((listed.parent, listed.group), (own.parent, own.group));
    for (signal, state) in
        [(Signal::STOP, State::Stopped), (Signal::CONT, State::Running), (Signal::KILL, State::Zombie)]
    {
        assert!(process.signal(signal).unwrap());
        let shown = async || Table::Ps.find(own.id).map(|found| found.state);
        poll("ps to show the signal's effect", shown, |shown| *shown == Some(state)).await;
    }
    drop(cluster);
    assert_eq!(Table::Ps.find(own.id), None);
}
