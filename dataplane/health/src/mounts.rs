//! The problems of mounts and of the claims in them.

use crate::{LATE_S, Object, Problem, Reason, age_s};
use forebay_proto::v1::{
    FreezeStatus, HangingCall, Mount, MountUsage, ReportResponse, event_status::State,
};
use forebay_types::{
    Code,
    claims::owner_of,
    policy::{is_within, tenant_of},
    text::shown,
};

/// Reason, cause and remedy.
type Fault = (Reason, String, &'static str);

pub(crate) fn problems(report: &ReportResponse) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut add = |object: &Object, (reason, cause, remedy): Fault| {
        problems.push(Problem::new(reason, object.clone(), cause, remedy));
    };
    let mut places = Vec::new();
    for (mount, usage) in report.mounts.iter().zip(&report.usage) {
        let object = Object::Mount(mount.path.clone());
        let own = [
            store(mount, usage),
            limits(tenant_of(mount.path.as_bytes()), usage),
            conflicts(usage),
            late_uploads(report, usage),
        ];
        for fault in own.into_iter().chain(work(usage)).flatten() {
            add(&object, fault);
        }
        places.push(object);
        for (path, usage) in &usage.claims {
            let object = Object::Claim(path.clone());
            for fault in [limits(owner_of(path).0, usage), conflicts(usage)]
                .into_iter()
                .flatten()
            {
                add(&object, fault);
            }
            places.push(object);
        }
    }
    for call in &report.hanging_calls {
        let around = places.iter().filter(|it| {
            it.path()
                .is_some_and(|path| is_within(&call.path, path.as_bytes()))
        });
        let innermost = around.max_by_key(|it| it.path().map(str::len));
        add(innermost.unwrap_or(&Object::Cluster), hanging(call));
    }
    problems
}

fn store(mount: &Mount, usage: &MountUsage) -> Option<Fault> {
    let network = "check the endpoint and the network";
    if let Some(refusal) = &usage.store_fault {
        let (reason, remedy) =
            match Code::from_number(u8::try_from(refusal.code).unwrap_or_default()) {
                Code::PermissionDenied => (
                    Reason::AccessDenied,
                    "renew the credentials, or give them access",
                ),
                Code::NotFound | Code::NotDirectory => (
                    Reason::StoreNotFound,
                    "bring the bucket or directory back, or correct the URI",
                ),
                _ => (Reason::StoreUnreachable, network),
            };
        let cause = format!(
            "only cached files can be read, because the store has failed: {}",
            refusal.message
        );
        Some((reason, cause, remedy))
    } else if usage.stale_since_ns != 0 {
        let cause = format!(
            "'{}' does not answer in time, so names and attributes may be outdated",
            mount.uri
        );
        Some((Reason::StoreUnreachable, cause, network))
    } else {
        let remedy = "correct the URI, unless its files are yet to be stored";
        usage.is_empty.then(|| {
            (
                Reason::NoObjects,
                format!("'{}' has no objects", mount.uri),
                remedy,
            )
        })
    }
}

/// What fails in the background.
fn work(usage: &MountUsage) -> [Option<Fault>; 6] {
    let freeze = usage.frozen.as_ref().and_then(FreezeStatus::trouble);
    let uploads = usage.dirty.as_ref().filter(|dirty| dirty.failed > 0);
    let rename = usage.renames.iter().find(|rename| !rename.error.is_empty());
    let moving = usage
        .moving
        .as_ref()
        .filter(|moving| !moving.error.is_empty());
    [
        freeze.map(|(cause, remedy)| (Reason::FreezeBroken, cause, remedy)),
        uploads.map(|dirty| {
            (
                Reason::UploadsFailing,
                dirty.to_string(),
                "repair the store, and keep the workers running",
            )
        }),
        (usage.lost_files > 0).then(|| {
            let cause = format!(
                "{} scratch files are on workers that are gone, and cannot be read",
                usage.lost_files
            );
            (
                Reason::FilesLost,
                cause,
                "start those again, or remove the files",
            )
        }),
        rename.map(|rename| {
            let cause = format!(
                "the store cannot rename {}: {}",
                shown(&rename.from),
                rename.error
            );
            (
                Reason::RenameFailing,
                cause,
                "repair the store, or give the directory its former name",
            )
        }),
        moving.map(|moving| {
            let cause = format!(
                "cannot move files to the {} store: {}",
                moving.to, moving.error
            );
            (
                Reason::MoveFailing,
                cause,
                "correct that, and the next run retries them",
            )
        }),
        usage.events.as_ref().and_then(|events| {
            let reason = match events.state() {
                State::Waiting | State::Healthy => return None,
                State::Failed => Reason::EventsFailing,
                State::MissingEvents => Reason::EventsMissed,
            };
            Some((
                reason,
                format!("events: {}", events.message),
                "check the queue or webhook; until then, changes show later",
            ))
        }),
    ]
}

fn late_uploads(report: &ReportResponse, usage: &MountUsage) -> Option<Fault> {
    let dirty = usage.dirty.as_ref()?;
    (age_s(report, dirty.since().as_second()) > LATE_S).then(|| {
        (
            Reason::UploadsLate,
            format!(
                "files have been only on workers since {}, for more than half an hour",
                dirty.since()
            ),
            "keep the nodes of the workers, and check the store and the network",
        )
    })
}

fn limits(tenant: &str, usage: &MountUsage) -> Option<Fault> {
    let limits = [
        (usage.at_cache_limit, "cache (its files evict each other)"),
        (usage.at_pin_limit, "pinned (further files are not pinned)"),
        (usage.at_file_limit, "files (no files can be added)"),
        (usage.at_request_limit, "requests (they are delayed)"),
    ];
    let reached: Vec<_> = limits
        .into_iter()
        .filter_map(|(is_reached, text)| is_reached.then_some(text))
        .collect();
    (!reached.is_empty()).then(|| {
        let cause = format!(
            "namespace {tenant} has reached its limit of {}",
            reached.join(", ")
        );
        (
            Reason::LimitReached,
            cause,
            "raise it in spec.limits of the CacheCluster",
        )
    })
}

fn conflicts(usage: &MountUsage) -> Option<Fault> {
    (usage.conflict_copies > 0).then(|| {
        let cause = format!(
            "two writers changed a file at the same time, conflict copies: {}",
            usage.conflict_copies
        );
        (
            Reason::ConflictCopies,
            cause,
            "find the names with '.conflict-', merge those files, then remove them",
        )
    })
}

fn hanging(call: &HangingCall) -> Fault {
    let HangingCall {
        call: name,
        node,
        waits_for,
        ..
    } = call;
    let target = if waits_for.is_empty() {
        String::new()
    } else {
        format!(" for {waits_for}")
    };
    let cause = format!(
        "{name} of {} on {node} has been waiting{target} for more than a minute",
        shown(&call.path)
    );
    (
        Reason::CallsHanging,
        cause,
        "repair what it waits for, and see the log of the mount on that node",
    )
}
