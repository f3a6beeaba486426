//! Every public async call compiles in `tokio::spawn`, except for `LockGuard::fence`.

use std::{fs, path::Path};

use ringfence_client::{fence::Database, *};

fn any<T>() -> T {
    unreachable!("these calls only have to compile")
}

/// Compiles each call in a task of its own, and returns the methods' names. Each task borrows
/// `$text`, because lifetimes are what keeps a future from being `Send`.
macro_rules! spawned {
    ($text:ident; $($owner:ty => $($method:ident($($argument:expr),*)),+;)+) => {
        vec![$($({
            let _ = || tokio::spawn(async {
                let owned = String::new();
                let $text = owned.as_str();
                let _ = (any::<$owner>().$method($($argument),*).await, $text);
            });
            stringify!($method)
        }),+),+]
    };
}

async fn ship(lock: &HeldLock, sql: &str) -> Result<(), WorkError> {
    let mut database = any::<tokio_postgres::Client>();
    let transaction = database.transaction().await?;
    lock.fence_with(|sql| transaction.batch_execute(sql), Database::Postgres).await?;
    tokio::select! {
        biased;
        _ = lock.kv().get(sql) => Ok(()),
        done = transaction.batch_execute(sql) => Ok(done?),
    }
}

fn spawned_calls() -> Vec<&'static str> {
    let _ = || tokio::spawn(async { Client::connect([any::<String>().as_str()]).await });
    spawned! { text;
        Access => login(text, text, any()), who_am_i(), can(text, any(), any()), show(), enforce(true),
            add_user(text, Some(text), &[]), change_roles(text, &[], &[]), set_password(text, None),
            add_password(text, text), retire_old_password(text),
            change_password(text, text, text), delete_user(text), put_role(any()), delete_role(text),
            set_quotas(text, &[]), authorization();
        Backup => next();
        CampaignChanges => next();
        Candidate => while_leading(|term| async move { ship(&term, text).await }),
            run(|term| async move { term.proclaim(text).await.map_err(anyhow::Error::from) }),
            run_with(|term| async move { ship(&term, text).await }, |error| error.to_string() == text);
        Client => flush(), close_write_sessions(), open_session(any()), watch(any()), watch_when_available(any()),
            set_node_acl(text, any(), true);
        Cluster => backup(), stale_backup(), status(true), status_as_sent(), file_checks(), members(),
            add_learner(1, text, text), promote(1, true), remove(1, true), transfer_leader(None), top(any(), 1);
        Election => leader(), proclaim_for(1, 1, text), resign(1);
        FencedKv<'_> => get(text), get_with(any()), put(text, text), put_with(text, text, any()), delete(text),
            delete_with(any()), txn(any()), apply(any());
        HeldLock => lost(), stopping(), sleep(any()), while_held(async { text }), outranked(any()),
            not_idle(std::future::ready(text)),
            fence_with(|sql| any::<&tokio_postgres::Client>().batch_execute(sql), any());
        Joining => next_term(&any(), true);
        Kv => get(text), get_with(any()), put(text, text), put_with(text, text, any()), delete(text),
            delete_with(any()), txn(any()), compact(1), advance(1), history(text, 1),
            changes_as_sent(any()), history_as_sent(text.as_bytes(), 1), diff_as_sent(any()), purge_as_sent(any());
        LatchChanges => next();
        LeaderLatch => wait_for_leadership(), wait_for_term(), proclaim(text), successor(any()), step_down(),
            close(), shutdown();
        Lock => acquire(), try_acquire(), begin(true),
            run(|lock| async move { ship(&lock, text).await });
        LockGuard => lost(), unchecked(), successor(any()), release(), run(async |lock| ship(&lock, text).await);
        Locks => describe(text, 1), owners(text), list(text, text, 1), history_as_sent(any()), validate(text, 1),
            release(text, 1, 1), force_release(text, 1), force_release_with_reason(text, 1, text),
            set_permits(text, None), keys_as_sent(text, 1);
        Observer => next();
        Once => finished(), begin(&any()), turn(), run(|lock| async move { ship(&lock, text).await });
        OnceRun => finish(), give_up();
        PendingLock => acquire(), campaign(), try_acquire();
        Session => renew(), lost(), close(), close_unrenewed(), proclaim(text, 1, text), import_nodes(any());
        Sessions => describe(1), list(1, 1), close(1);
        Term => proclaim(text);
        Watcher => next();
    }
}

fn public_calls(path: &Path) -> Vec<String> {
    if path.is_dir() {
        let entries = fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
        return entries.filter(|path| !path.ends_with("tests")).flat_map(|path| public_calls(&path)).collect();
    }
    let source = String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned();
    source.split("pub async fn ").skip(1).filter_map(|rest| rest.split(['(', '<']).next()).map(str::to_owned).collect()
}

#[test]
fn the_list_has_every_public_call() {
    let mut listed = [spawned_calls(), vec!["connect", "fence"]].concat();
    let mut public = public_calls(Path::new(env!("CARGO_MANIFEST_DIR")));
    listed.sort_unstable();
    public.sort_unstable();
    assert_eq!(listed, public);
}
