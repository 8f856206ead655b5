//! `forebay doctor URI --write`: tries what Forebay relies on in a store, and says what follows from each failure.

use super::{Finding, Verdict, finding};
use forebay_types::{Code, MountSpec, Side, error::chain};
use forebay_ufs::{
    Error,
    conformance::trial::{Feature, Trial},
};
use std::{
    io::{IsTerminal as _, stderr},
    time::Duration,
};
use tokio::time::timeout;

/// How long one feature may take.
const PATIENCE: Duration = Duration::from_mins(5);

/// What a feature means to users.
struct Meaning {
    name: &'static str,
    works: &'static str,
    /// The verdict if it fails, and what Forebay does then.
    without: (Verdict, &'static str),
    /// What it needs in Amazon S3.
    permissions: &'static str,
}

fn meaning(feature: Feature) -> Meaning {
    use Verdict::{Problem, Warning};
    let (name, works, without, permissions) = match feature {
        Feature::Writes => (
            "writes",
            "objects are stored, replaced and deleted",
            (Problem, "only read-only mounts work"),
            "s3:PutObject and s3:DeleteObject",
        ),
        Feature::Listings => (
            "listings",
            "are complete and current, also beyond one page",
            (
                Problem,
                "mounts may miss files; try the option list_parallel=1",
            ),
            "s3:ListBucket",
        ),
        Feature::OddKeys => (
            "odd keys",
            "keys with //, .. or a line break stay as they are",
            (
                Warning,
                "this store cannot have such keys; ordinary file names work",
            ),
            "",
        ),
        Feature::Ranges => (
            "ranges",
            "have the right bytes, and a replaced object is noticed",
            (
                Problem,
                "files cannot be read reliably; check for a proxy or a cache before the store",
            ),
            "s3:GetObject",
        ),
        Feature::Conditions => (
            "conditions",
            "the store enforces them",
            (
                Warning,
                "Forebay compares versions before each change, so one of two simultaneous changes may be lost",
            ),
            "",
        ),
        Feature::Multipart => (
            "multipart",
            "an upload is completed, and another is aborted",
            (Problem, "files of more than 16 MiB cannot be written"),
            "s3:AbortMultipartUpload",
        ),
        Feature::Checksums => (
            "checksums",
            "the store refuses a damaged upload",
            (
                Warning,
                "uploads have an MD5, but only TLS may protect them from damage",
            ),
            "",
        ),
        Feature::Copies => (
            "copies",
            "objects and directories are copied and renamed",
            (
                Problem,
                "renames fail, or leave the old name, as a retention of the bucket may demand",
            ),
            "s3:GetObject and s3:PutObject",
        ),
        Feature::PartCopies => (
            "part copies",
            "an edit uploads only the parts that it changes",
            (Warning, "an edit uploads the whole file"),
            "s3:ListMultipartUploadParts",
        ),
        Feature::ClientUploads => (
            "gateway",
            "takes and lists the uploads of S3 clients",
            (
                Warning,
                "S3 clients cannot list their uploads through the gateway, or cannot upload at all",
            ),
            "s3:ListMultipartUploadParts, s3:ListBucketMultipartUploads and s3:AbortMultipartUpload",
        ),
        Feature::Tags => (
            "tags",
            "are set, and kept by a copy",
            (
                Warning,
                "an edit drops the tags of an object, and its rename may fail",
            ),
            "s3:GetObjectTagging and s3:PutObjectTagging",
        ),
        Feature::Versions => (
            "versions",
            "a frozen mount reads replaced objects; the bucket also keeps what this trial has deleted",
            (
                Warning,
                "a frozen file that is replaced is readable only where it is cached; turn on versioning, and allow listing and reading versions (in S3, s3:ListBucketVersions and s3:GetObjectVersion)",
            ),
            "",
        ),
    };
    Meaning {
        name,
        works,
        without,
        permissions,
    }
}

/// One finding for each feature that the primary store of a mount can have.
pub(super) async fn check(mount: &MountSpec) -> Vec<Finding> {
    let trial = match Trial::new(&mount.uri, &Side::Primary.select(&mount.options)) {
        Ok(trial) => trial,
        Err(error) => return vec![finding("writes", Verdict::Problem, chain(&error))],
    };
    let place = trial.uri();
    eprintln!("trying the store in {place}; if you interrupt this, delete that directory");
    let mut findings = Vec::new();
    for feature in Feature::ALL.into_iter().filter(|it| trial.concerns(*it)) {
        let meaning = meaning(feature);
        if stderr().is_terminal() {
            eprintln!("trying {}", meaning.name);
        }
        let result = within_time(trial.run(feature)).await;
        let is_hopeless = feature == Feature::Writes && result.is_err();
        findings.push(judge(feature, &mount.uri, &place, result));
        if is_hopeless {
            break;
        }
    }
    if let Err(error) = within_time(trial.clean_up()).await {
        let text = format!(
            "delete {place} yourself, once permissions and retention allow it: {}",
            chain(&error)
        );
        findings.push(finding("clean-up", Verdict::Problem, text));
    }
    findings
}

async fn within_time(work: impl Future<Output = Result<(), Error>>) -> Result<(), Error> {
    let late = |_| Err(Error::new(Code::Timeout, "it takes more than five minutes"));
    timeout(PATIENCE, work).await.unwrap_or_else(late)
}

fn judge(feature: Feature, uri: &str, place: &str, result: Result<(), Error>) -> Finding {
    let Meaning {
        name,
        works,
        without: (verdict, consequence),
        permissions,
    } = meaning(feature);
    let Err(error) = result else {
        return finding(name, Verdict::Ok, works);
    };
    let cause = chain(&error).replace(place, "");
    let text = match error.code {
        Code::NameTooLong => "cannot be tried: use a shorter URI".to_owned(),
        // The advice of the store's client is about reads and writes in general.
        Code::PermissionDenied if uri.starts_with("s3://") && !permissions.is_empty() => {
            let refusal = cause.split(": the credentials need").next();
            format!(
                "{consequence}: check the permissions {permissions} ({})",
                refusal.unwrap_or_default()
            )
        }
        _ => format!("{consequence}: {cause}"),
    };
    finding(name, verdict, text)
}
