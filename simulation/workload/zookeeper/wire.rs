//! Translates between the history's messages and ZooKeeper's wire messages.

use ringfence_zookeeper_wire::{self as wire, Create, Response, SetWatches, code, event, flags, watch_mode};

use crate::history::zookeeper::{Answer, Change, EventKind, ReadKind, Request, Stat, WatchKind};

const ANY_VERSION: i32 = -1;

pub(super) fn request(request: Request) -> wire::Request {
    match request {
        Request::Write(changes) => match <[Change; 1]>::try_from(changes) {
            Ok([only]) => change(only),
            Err(changes) => wire::Request::Multi(changes.into_iter().map(change).collect()),
        },
        Request::Read { kind: ReadKind::Exists, path, watch } => wire::Request::Exists { path, watch },
        Request::Read { kind: ReadKind::Data, path, watch } => wire::Request::GetData { path, watch },
        Request::Read { kind: ReadKind::Children, path, watch } => wire::Request::GetChildren { path, watch },
        Request::Sync => wire::Request::Sync { path: "/".to_owned() },
        Request::AddWatch(WatchKind::Recursive, path) => wire::Request::AddWatch { path, mode: watch_mode::RECURSIVE },
        Request::AddWatch(_, path) => wire::Request::AddWatch { path, mode: watch_mode::PERSISTENT },
        Request::SetWatches { zxid, watches } => {
            let paths = |of| watches.iter().filter(|(kind, _)| *kind == of).map(|(_, path)| path.clone()).collect();
            wire::Request::SetWatches(Box::new(SetWatches {
                zxid: zxid as i64,
                data: paths(WatchKind::Data),
                exist: paths(WatchKind::Exists),
                child: paths(WatchKind::Children),
                persistent: paths(WatchKind::Persistent),
                recursive: paths(WatchKind::Recursive),
            }))
        }
        Request::Other(number) => super::others::request(number),
        Request::Close => wire::Request::CloseSession,
    }
}

fn change(change: Change) -> wire::Request {
    match change {
        Change::Create { path, data, is_queued } => {
            let flags = if is_queued { flags::EPHEMERAL_SEQUENTIAL } else { flags::PERSISTENT };
            wire::Request::Create(Create::new(path, data, flags))
        }
        Change::Set { path, data } => wire::Request::SetData { path, data: Some(data.into()), version: ANY_VERSION },
        Change::Delete { path } => wire::Request::Delete { path, version: ANY_VERSION },
    }
}

pub(super) fn answer(request: &Request, result: Result<Response, i32>) -> Answer {
    let node = |data, on_wire| Answer::Node { data, stat: stat(&on_wire) };
    match result {
        Ok(Response::Stat(stat)) if matches!(request, Request::Read { .. }) => node(None, stat),
        Ok(Response::Data(data, stat)) => node(data.map(|data| String::from_utf8_lossy(&data).into_owned()), stat),
        Ok(Response::Children(mut names)) => {
            names.sort();
            Answer::Children(names)
        }
        Ok(Response::Multi(results)) => {
            results.into_iter().filter_map(Result::err).find(|code| *code != code::OK).map_or(Answer::Done, error)
        }
        Ok(_) => Answer::Done,
        Err(code) => error(code),
    }
}

fn stat(stat: &wire::Stat) -> Stat {
    Stat {
        czxid: stat.czxid as u64,
        mzxid: stat.mzxid as u64,
        pzxid: stat.pzxid as u64,
        ctime: stat.ctime as u64,
        mtime: stat.mtime as u64,
        version: stat.version as u64,
        cversion: stat.cversion as u64,
        aversion: stat.aversion as u64,
        owner: stat.owner as u64,
        data_length: stat.data_length as u64,
        children: stat.children as u64,
    }
}

fn error(code: i32) -> Answer {
    match code {
        code::NO_NODE => Answer::Missing,
        code::NODE_EXISTS => Answer::Exists,
        _ => Answer::Failed(code),
    }
}

pub(super) fn event_kind(kind: i32) -> EventKind {
    match kind {
        event::CREATED => EventKind::Created,
        event::DELETED => EventKind::Deleted,
        event::DATA => EventKind::Changed,
        event::CHILDREN => EventKind::Children,
        _ => panic!("a server sent an event of kind {kind}"),
    }
}
