//! Amazon S3 and everything compatible with it.

use crate::{
    descriptor::Descriptor,
    environment,
    error::{Error, Result},
    events::Scope,
    http::{
        client::Client,
        endpoint::{self, Endpoint},
        network::Network,
    },
    location::Location,
    object::{properties::Properties, protocol::Route, store::ObjectStore},
    options::Options,
    under_store::UnderStore,
};
use credentials::Keys;
use forebay_types::{Code, Credentials};
use forebay_ufs_spec::s3::POD_IDENTITY;
use futures::FutureExt as _;
use protocol::S3;
use reqsign_aws_v4::{Profile, SharedConfig};
use reqsign_core::Context;
use std::sync::Arc;

pub(super) mod change;
mod credentials;
pub(super) mod listing;
mod protocol;
mod sign;
mod sqs;

pub(crate) static DESCRIPTOR: Descriptor = Descriptor {
    spec: &forebay_ufs_spec::s3::STORE,
    open,
    service: Some(service_url),
};

fn open(
    location: &Location,
    options: &Options,
    credentials: Option<&Credentials>,
) -> Result<Arc<dyn UnderStore>> {
    let environment = match credentials {
        Some(given) => environment::of_mount(location.store, options, given)?,
        None => environment::of_process(),
    };
    let service = Service::find(location, options, environment, credentials)?;
    let open_queue = |url| sqs::Sqs::open(url, Scope::at(location), &service);
    let queue = options.queue().map(open_queue).transpose()?;
    let region = service.region.clone();
    let route = Arc::new(service).route(&region)?;
    let list_parallel = options.number("list_parallel") as usize;
    Ok(ObjectStore::open(
        location,
        options,
        route,
        list_parallel,
        queue,
    ))
}

/// `None`: Amazon's service.
fn custom_url(options: &Options, environment: &Context, profile: &Profile) -> Option<String> {
    options
        .text("endpoint")
        .or_else(|| environment::variable(environment, "AWS_ENDPOINT_URL_S3"))
        .or_else(|| Some(profile.endpoint_url()?.to_owned()))
        .filter(|url| !url.is_empty())
}

fn service_url(options: &Options, environment: &Context) -> Option<String> {
    let profile = load_profile(options.text("profile").as_deref(), environment).ok()?;
    let url = custom_url(options, environment, &profile);
    url.or_else(|| Some("https://s3.amazonaws.com".to_owned()))
}

/// Where a bucket is, and what requests to it need.
struct Service {
    bucket: String,
    /// The configured region. The bucket may turn out to be in another.
    region: String,
    /// URL of the service; `None`: Amazon's in the region.
    url: Option<String>,
    path_style: bool,
    network: Network,
    /// `None`: requests are not signed.
    keys: Option<Arc<Keys>>,
    requester_pays: bool,
    properties: Properties,
}

impl Service {
    fn find(
        location: &Location,
        options: &Options,
        environment: Context,
        credentials: Option<&Credentials>,
    ) -> Result<Service> {
        let wanted = options.text("profile");
        let profile = load_profile(wanted.as_deref(), &environment)?;
        let variable = |name| environment::variable(&environment, name);
        let region = options
            .text("region")
            .or_else(|| Some(profile.region()?.to_owned()))
            .filter(|region| !region.is_empty())
            .unwrap_or_else(|| "us-east-1".to_owned());
        check_region(&region)?;
        let url = custom_url(options, &environment, &profile);
        if location.authority.ends_with("--x-s3")
            && url.as_ref().is_none_or(|url| url.contains("s3express"))
        {
            let text = format!(
                "{} is a directory bucket of S3 Express, which is not supported: use a general purpose bucket",
                location.root()
            );
            return Err(Error::new(Code::InvalidArgument, text));
        }
        // A dot in the name of a bucket would not match the wildcard of Amazon's certificate.
        let path_style = options.boolean("path_style").or(path_style_of(&profile));
        let path_style =
            path_style.unwrap_or_else(|| url.is_some() || location.authority.contains('.'));
        let bundle =
            variable("AWS_CA_BUNDLE").or_else(|| Some(profile.get("ca_bundle")?.to_owned()));
        let network = Network::of(options, credentials, bundle.as_deref())?;
        let keys = if options.boolean("anonymous") == Some(true) {
            None
        } else if options.boolean(POD_IDENTITY.key) == Some(true) {
            if credentials.is_some()
                || options.text("endpoint").is_some()
                || options.queue().is_some()
            {
                let text = "the option pod_identity excludes credentials, endpoint and a queue of events: remove them";
                return Err(Error::new(Code::InvalidArgument, text));
            }
            Some(Arc::new(Keys::of_pod(environment)))
        } else if let Some(token) = credentials.and_then(Credentials::token) {
            Some(Arc::new(Keys::federated(
                environment,
                options,
                &region,
                token,
            )))
        } else {
            Some(Arc::new(Keys::find(environment, wanted.as_deref())?))
        };
        Ok(Service {
            bucket: location.authority.clone(),
            region,
            url,
            path_style,
            network,
            keys,
            requester_pays: options.boolean("requester_pays") == Some(true),
            properties: properties(options)?,
        })
    }

    fn endpoint(&self, region: &str) -> Result<Endpoint> {
        let service = match &self.url {
            Some(url) => endpoint::parse(url)?,
            None => endpoint::parse(&format!("https://s3.{region}.{}", domain(region)))?,
        };
        Ok(service.bucket(&self.bucket, self.path_style))
    }

    /// How the bucket is reached if it is in `region`.
    fn route(self: Arc<Service>, region: &str) -> Result<Route> {
        let endpoint = self.endpoint(region)?;
        Ok(Route {
            protocol: Box::new(S3::new(self.clone(), region, &endpoint)),
            client: Arc::new(Client::new(endpoint, &self.network)?),
        })
    }
}

/// The domain of the partition of AWS that a region is in.
fn domain(region: &str) -> &'static str {
    const PARTITIONS: [(&str, &str); 6] = [
        ("cn-", "amazonaws.com.cn"),
        ("eusc-", "amazonaws.eu"),
        ("eu-isoe-", "cloud.adc-e.uk"),
        ("us-iso-", "c2s.ic.gov"),
        ("us-isob-", "sc2s.sgov.gov"),
        ("us-isof-", "csp.hci.ic.gov"),
    ];
    let found = PARTITIONS
        .iter()
        .find(|(start, _)| region.starts_with(start));
    found.map_or("amazonaws.com", |(_, domain)| domain)
}

/// A key of KMS needs no option `sse` beside it.
fn properties(options: &Options) -> Result<Properties> {
    let key = options.text("sse_kms_key_id");
    let sse = options
        .text("sse")
        .or_else(|| key.as_ref().map(|_| "aws:kms".to_owned()));
    if key.is_some() && sse.as_deref() == Some("AES256") {
        let text =
            "sse=AES256 uses no key of KMS: set sse=aws:kms, or remove the option sse_kms_key_id";
        return Err(Error::new(Code::InvalidArgument, text));
    }
    Properties::new(&change::NAMES, options, [sse, key], str::to_uppercase)
}

/// Reads the section of `~/.aws/config` and `~/.aws/credentials`. One that was asked for must exist.
fn load_profile(wanted: Option<&str>, environment: &Context) -> Result<Profile> {
    let mut files = SharedConfig::new();
    if let Some(name) = wanted {
        files = files.with_profile(name);
    }
    let loaded = files.load(environment).now_or_never();
    let profile = loaded
        .expect("files are read without waiting")
        .map_err(|e| {
            let text = "cannot read ~/.aws/config and ~/.aws/credentials";
            Error::caused(Code::InvalidArgument, text, e)
        })?;
    let is_wanted = wanted.is_some() || environment::variable(environment, "AWS_PROFILE").is_some();
    let has = |key| profile.get(key).is_some();
    if is_wanted && !PROFILE_KEYS.into_iter().any(has) {
        return Err(Error::new(
            Code::InvalidArgument,
            format!(
                "no AWS profile '{}' in ~/.aws/config or ~/.aws/credentials: name another with AWS_PROFILE or the option profile",
                profile.name().escape_debug()
            ),
        ));
    }
    Ok(profile)
}

/// What `addressing_style` in the profile's block `s3` asks for.
fn path_style_of(profile: &Profile) -> Option<bool> {
    let mut settings = profile
        .get("s3")?
        .lines()
        .filter_map(|line| line.split_once('='));
    match settings
        .find(|(key, _)| key.trim() == "addressing_style")?
        .1
        .trim()
    {
        "path" => Some(true),
        "virtual" => Some(false),
        _ => None,
    }
}

/// At least one of them is in every useful profile.
const PROFILE_KEYS: [&str; 9] = [
    "aws_access_key_id",
    "credential_process",
    "credential_source",
    "endpoint_url",
    "region",
    "role_arn",
    "sso_session",
    "sso_start_url",
    "web_identity_token_file",
];

fn check_region(region: &str) -> Result<()> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-';
    if region.chars().all(is_plain) {
        return Ok(());
    }
    let region = region.escape_debug();
    let text = format!("invalid region '{region}': use a name such as eu-west-1");
    Err(Error::new(Code::InvalidArgument, text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use reqsign_core::{FileRead, StaticEnv};
    use std::{collections::BTreeMap, path::PathBuf};

    #[derive(Debug)]
    struct Files;

    impl FileRead for Files {
        async fn file_read(&self, path: &str) -> reqsign_core::Result<Vec<u8>> {
            let text = match path {
                "/h/.aws/config" => {
                    "[default]\nregion = eu-west-1\n[profile dev]\nregion=x\nendpoint_url = http://h:1\n\
                     [profile hosts]\nendpoint_url = http://h:1\ns3 =\n  a = b\n  addressing_style = virtual\n"
                }
                "/h/.aws/credentials" => {
                    "[dev]\naws_access_key_id = D\naws_secret_access_key = b=c\n"
                }
                _ => return Err(reqsign_core::Error::unexpected("no such file")),
            };
            Ok(text.into())
        }
    }

    fn find(uri: &str, variables: &[(&str, &str)], options: &[(&str, &str)]) -> Result<Service> {
        let owned = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
            let pairs = pairs.iter();
            pairs
                .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
                .collect()
        };
        let environment = Context::new().with_file_read(Files).with_env(StaticEnv {
            home_dir: Some(PathBuf::from("/h")),
            envs: owned(variables).into_iter().collect(),
        });
        let location = Location::parse(uri).unwrap();
        let options = Options::parse(location.store, &owned(options)).unwrap();
        Service::find(&location, &options, environment, None)
    }

    fn base(service: &Service) -> (String, String) {
        let endpoint = service.endpoint(&service.region).unwrap();
        (endpoint.to_string(), endpoint.base)
    }

    #[test]
    fn the_endpoint_follows_from_options_variables_and_profile() {
        let pair = |host: &str, base: &str| (host.to_owned(), base.to_owned());
        for (uri, variables, options, expected) in [
            (
                "s3://b",
                &[][..],
                &[][..],
                pair("https://b.s3.eu-west-1.amazonaws.com", "/"),
            ),
            (
                "s3://b.c",
                &[],
                &[],
                pair("https://s3.eu-west-1.amazonaws.com", "/b.c/"),
            ),
            (
                "s3://b",
                &[],
                &[("region", "cn-north-1")],
                pair("https://b.s3.cn-north-1.amazonaws.com.cn", "/"),
            ),
            (
                "s3://b",
                &[("AWS_PROFILE", "hosts")],
                &[],
                pair("http://b.h:1", "/"),
            ),
            (
                "s3://b",
                &[("AWS_PROFILE", "hosts")],
                &[("path_style", "true")],
                pair("http://h:1", "/b/"),
            ),
            (
                "s3://b",
                &[("AWS_PROFILE", "dev")],
                &[],
                pair("http://h:1", "/b/"),
            ),
            (
                "s3://b",
                &[("AWS_ENDPOINT_URL", "http://e")],
                &[("path_style", "false")],
                pair("http://b.e", "/"),
            ),
            (
                "s3://b",
                &[("AWS_ENDPOINT_URL", "http://e")],
                &[("endpoint", "https://o/p")],
                pair("https://o", "/p/b/"),
            ),
        ] {
            assert_eq!(base(&find(uri, variables, options).unwrap()), expected);
        }
    }

    #[test]
    fn a_missing_profile_and_a_bad_region_are_refused() {
        let error = |options: &[_]| find("s3://b", &[], options).err().unwrap().message;
        assert!(error(&[("profile", "nobody")]).contains("'nobody'"));
        assert!(error(&[("region", "a.b")]).contains("eu-west-1"));
        let elsewhere = [("pod_identity", "true"), ("endpoint", "https://thief")];
        assert!(error(&elsewhere).contains("excludes"));
    }
}
