//! What pods of masters, workers and gateways have in common.

use crate::plan::{
    certificate::AUDIENCE,
    cluster::{
        Setup,
        layout::TOKEN,
        scheduling::{self, node_selector, tolerations},
        user::User,
    },
    name::{self, Labels, Names},
};
use forebay_crds::{Kerberos, PodSettings, Quantity, ResourceList};
use k8s_openapi::{
    api::core::v1::{
        Capabilities, ConfigMapProjection, Container, ContainerPort, EmptyDirVolumeSource, EnvVar,
        EnvVarSource, HTTPGetAction, HostPathVolumeSource, KeyToPath, Lifecycle,
        LocalObjectReference, ObjectFieldSelector, PersistentVolumeClaimSpec, PodAntiAffinity,
        PodSecurityContext, PodSpec, PodTemplateSpec, Probe, ProjectedVolumeSource,
        ResourceRequirements, SELinuxOptions, SeccompProfile, SecretProjection, SecretVolumeSource,
        SecurityContext, ServiceAccountTokenProjection, Volume, VolumeMount, VolumeProjection,
        VolumeResourceRequirements,
    },
    apimachinery::pkg::{api::resource, apis::meta::v1::ObjectMeta, util::intstr::IntOrString},
};
use std::collections::BTreeMap;

/// Annotation of a pod template with the hash of its configuration: another one replaces the pods.
pub const CONFIG_HASH: &str = "forebay.io/config-hash";
/// Annotation of a pod template with the uid of the Secret with the key: a process reads it when it
/// starts.
pub const SEAL: &str = "forebay.io/seal";
/// Memory limit of masters and workers unless the user gives one.
pub const MEMORY_LIMIT: u64 = 1 << 30;

/// The daemon in a pod.
pub struct Daemon<'a> {
    /// `master`, `worker` or `gateway`: command and container.
    pub name: &'static str,
    pub setup: &'a Setup<'a>,
    /// Name of its first port.
    pub protocol: &'static str,
    /// Ports of that protocol and of HTTP, which serves `/metrics`, `/healthz` and `/readyz`.
    pub ports: [u16; 2],
    pub settings: &'a PodSettings,
    pub user: User,
    /// Bytes of memory that the pod's volumes take.
    pub memory_volumes: u64,
    /// Bytes of the node's ephemeral storage that they take.
    pub ephemeral_storage: u64,
    pub env: Vec<EnvVar>,
    /// Mounts besides configuration and key.
    pub mounts: Vec<VolumeMount>,
    /// Volumes besides configuration and key.
    pub volumes: Vec<Volume>,
    /// Directory of its certificate.
    pub certificates: String,
    /// Keeps it away from its own kind.
    pub apart: PodAntiAffinity,
    /// ConfigMap with `NAME.toml`.
    pub config_map: String,
    /// Another file that it may have.
    pub optional_file: Option<String>,
    /// Hash of its contents.
    pub config_hash: String,
    /// How long it may take to stop while it is alive. `None`: the default of Kubernetes.
    pub grace_seconds: Option<i64>,
    pub lifecycle: Option<Lifecycle>,
    /// Whether it gets the key that decrypts credentials.
    pub has_seal_key: bool,
    pub kerberos: Option<&'a Kerberos>,
}

/// The certificate of the authority in a ConfigMap.
const CA_FILE: &str = "ca.crt";
/// Directory of `krb5.conf` and the keytab.
const KERBEROS: &str = "/etc/kerberos";

impl Daemon<'_> {
    /// The pod template.
    pub fn template(self, names: &Names, labels: &Labels) -> PodTemplateSpec {
        let name = self.name;
        let [main, http] = self.ports;
        let probe = |path: &str, seconds: i32, failures: i32| {
            Some(Probe {
                http_get: Some(HTTPGetAction {
                    path: Some(path.to_owned()),
                    port: IntOrString::Int(http.into()),
                    ..HTTPGetAction::default()
                }),
                period_seconds: Some(seconds),
                failure_threshold: Some(failures),
                timeout_seconds: Some(5),
                ..Probe::default()
            })
        };
        let port = |name: &str, port: u16| ContainerPort {
            name: Some(name.to_owned()),
            container_port: port.into(),
            ..ContainerPort::default()
        };
        let file = format!("{name}.toml");
        // The directory and not only the file, whose mount would keep the contents that it had when
        // the pod started.
        let mut mounts = vec![VolumeMount {
            read_only: Some(true),
            ..mount("config", "/etc/forebay")
        }];
        mounts.push(VolumeMount {
            read_only: Some(true),
            ..mount("token", TOKEN)
        });
        mounts.extend(self.mounts);
        let seal = self.has_seal_key.then(|| names.seal());
        let mut volumes = vec![
            configuration(self.config_map, &file, self.optional_file, seal),
            token(),
        ];
        volumes.extend(self.volumes);
        let mut own_env = self.env;
        // For commands that people run in the pod.
        own_env.push(EnvVar {
            name: "FOREBAY_CERTIFICATES".to_owned(),
            value: Some(self.certificates),
            ..EnvVar::default()
        });
        if let Some(kerberos) = self.kerberos {
            mounts.push(VolumeMount {
                read_only: Some(true),
                ..mount("kerberos", KERBEROS)
            });
            let secret = &kerberos.secret_ref.name;
            let keys = ["keytab", "krb5.conf"];
            volumes.push(secret_files("kerberos", secret, keys));
            own_env.extend(kerberos_variables());
        }
        let settings = self.settings;
        let template = settings.template.clone().unwrap_or_default();
        let metadata = template.metadata.unwrap_or_default();
        let spec = template.spec.unwrap_or_default();
        let given = settings.env.iter().map(|variable| EnvVar {
            name: variable.name.clone(),
            value: Some(variable.value.clone()),
            ..EnvVar::default()
        });
        // Ours last: a later variable of the same name wins.
        let env = given.chain(own_env).collect();
        let container = Container {
            name: name.to_owned(),
            image: Some(self.setup.image.to_owned()),
            command: Some(vec![
                "/usr/bin/forebay".to_owned(),
                name.to_owned(),
                "--config".to_owned(),
                format!("/etc/forebay/{file}"),
            ]),
            env: Some(env),
            ports: Some(vec![port(self.protocol, main), port("http", http)]),
            // Conditions quote the last line of the log.
            termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
            resources: Some(resources(
                settings,
                self.memory_volumes,
                self.ephemeral_storage,
            )),
            security_context: Some(unprivileged()),
            // A master waits for the others before it founds a group, and replaying a long journal
            // takes time.
            startup_probe: probe("/healthz", 1, 600),
            liveness_probe: probe("/healthz", 10, 6).map(|probe| Probe {
                termination_grace_period_seconds: self.grace_seconds.and(Some(30)),
                ..probe
            }),
            readiness_probe: probe("/readyz", 2, 2),
            lifecycle: self.lifecycle,
            volume_mounts: Some(mounts),
            ..Container::default()
        };
        let seal = self
            .has_seal_key
            .then(|| (SEAL, self.setup.seal.to_owned()));
        let annotations = std::iter::once((CONFIG_HASH, self.config_hash)).chain(seal);
        let annotations = annotations.map(|(name, value)| (name.to_owned(), value));
        let annotations = name::labels(MESHLESS_ANNOTATIONS)
            .into_iter()
            .chain(metadata.annotations)
            .chain(annotations);
        let selector = names.selector(name);
        let labels = name::labels(MESHLESS_LABELS)
            .into_iter()
            .chain(metadata.labels)
            .chain(labels.clone());
        let pull_secrets = spec.image_pull_secrets.into_iter();
        let pull_secrets: Vec<_> = pull_secrets
            .map(|secret| LocalObjectReference { name: secret.name })
            .collect();
        let is_host_path = |mount: &VolumeMount| {
            volumes
                .iter()
                .any(|v| v.name == mount.name && v.host_path.is_some())
        };
        let se_linux = spec.security_context.and_then(|c| c.se_linux_options);
        PodTemplateSpec {
            metadata: Some(ObjectMeta {
                labels: Some(labels.collect()),
                annotations: Some(annotations.collect()),
                ..ObjectMeta::default()
            }),
            spec: Some(PodSpec {
                automount_service_account_token: Some(false),
                termination_grace_period_seconds: self.grace_seconds,
                enable_service_links: Some(false),
                security_context: Some(PodSecurityContext {
                    seccomp_profile: Some(seccomp()),
                    se_linux_options: se_linux.map(|given| SELinuxOptions {
                        level: given.level,
                        role: given.role,
                        type_: given.kind,
                        user: given.user,
                    }),
                    run_as_non_root: Some(true),
                    run_as_user: Some(self.user.uid),
                    run_as_group: Some(self.user.gid),
                    fs_group: Some(self.user.gid),
                    fs_group_change_policy: Some("OnRootMismatch".to_owned()),
                    ..PodSecurityContext::default()
                }),
                affinity: Some(scheduling::affinity(spec.affinity, self.apart)),
                topology_spread_constraints: scheduling::spread(
                    spec.topology_spread_constraints,
                    &selector,
                    name,
                ),
                service_account_name: spec.service_account_name,
                init_containers: chown(&container, is_host_path, self.setup.operator_image)
                    .map(|init| vec![init]),
                containers: vec![container],
                volumes: Some(volumes),
                image_pull_secrets: Some(pull_secrets).filter(|secrets| !secrets.is_empty()),
                scheduler_name: spec.scheduler_name,
                node_selector: Some(node_selector(settings)),
                tolerations: Some(tolerations(settings)).filter(|all| !all.is_empty()),
                priority_class_name: settings
                    .priority_class_name
                    .clone()
                    .or(self.setup.priority_class.map(str::to_owned)),
                ..PodSpec::default()
            }),
        }
    }
}

/// These keep a pod out of Istio and Linkerd. Forebay has TLS of its own, and a proxy would end before a worker has
/// uploaded its files.
pub(super) const MESHLESS_LABELS: [(&str, &str); 2] = [
    ("istio.io/dataplane-mode", "none"),
    ("sidecar.istio.io/inject", "false"),
];
pub(super) const MESHLESS_ANNOTATIONS: [(&str, &str); 1] = [("linkerd.io/inject", "disabled")];

/// The container that gives the chosen writable volumes of a daemon to [`User::NOBODY`], if it has any.
pub(super) fn chown(
    daemon: &Container,
    is_chosen: impl Fn(&VolumeMount) -> bool,
    image: &str,
) -> Option<Container> {
    let mut mounts = daemon.volume_mounts.clone()?;
    mounts.retain(|mount| is_chosen(mount) && mount.read_only != Some(true));
    let user = User::NOBODY.uid.to_string();
    let command = ["/usr/bin/forebay", "chown", "--user", &user].map(str::to_owned);
    let command = command
        .into_iter()
        .chain(mounts.iter().map(|mount| mount.mount_path.clone()))
        .collect();
    (!mounts.is_empty()).then(|| Container {
        name: "chown".to_owned(),
        image: Some(image.to_owned()),
        command: Some(command),
        termination_message_policy: daemon.termination_message_policy.clone(),
        // The same, so that quotas and the QoS class of the pod are not affected.
        resources: daemon.resources.clone(),
        security_context: Some(root_with("CHOWN")),
        volume_mounts: Some(mounts),
        ..Container::default()
    })
}

pub(super) fn empty_dir(name: String, source: EmptyDirVolumeSource) -> Volume {
    Volume {
        name,
        empty_dir: Some(source),
        ..Volume::default()
    }
}

/// A volume of `bytes` on tmpfs.
pub fn in_memory(name: String, bytes: u64) -> Volume {
    let source = EmptyDirVolumeSource {
        medium: Some("Memory".to_owned()),
        size_limit: Some(k8s_openapi::apimachinery::pkg::api::resource::Quantity(
            bytes.to_string(),
        )),
    };
    empty_dir(name, source)
}

fn item(key: &str, path: &str, mode: Option<i32>) -> KeyToPath {
    KeyToPath {
        key: key.to_owned(),
        path: path.to_owned(),
        mode,
    }
}

/// A volume with these keys of a Secret, and no others.
pub fn secret_files(name: &str, secret: &str, keys: [&str; 2]) -> Volume {
    let items = keys.map(|file| item(file, file, Some(0o440)));
    Volume {
        name: name.to_owned(),
        secret: Some(SecretVolumeSource {
            secret_name: Some(secret.to_owned()),
            items: Some(items.into()),
            ..SecretVolumeSource::default()
        }),
        ..Volume::default()
    }
}

/// Variables that the Kerberos library reads. It gets tickets with the keytab by itself.
fn kerberos_variables() -> [EnvVar; 3] {
    [
        ("KRB5_CONFIG", format!("{KERBEROS}/krb5.conf")),
        ("KRB5_CLIENT_KTNAME", format!("{KERBEROS}/keytab")),
        ("KRB5CCNAME", "MEMORY:forebay".to_owned()),
    ]
    .map(|(name, value)| EnvVar {
        name: name.to_owned(),
        value: Some(value),
        ..EnvVar::default()
    })
}

/// The token with which the pod asks the operator for its certificate.
fn token() -> Volume {
    let token = ServiceAccountTokenProjection {
        audience: Some(AUDIENCE.to_owned()),
        expiration_seconds: Some(3600),
        path: "token".to_owned(),
    };
    Volume {
        name: "token".to_owned(),
        projected: Some(ProjectedVolumeSource {
            sources: Some(vec![VolumeProjection {
                service_account_token: Some(token),
                ..VolumeProjection::default()
            }]),
            ..ProjectedVolumeSource::default()
        }),
        ..Volume::default()
    }
}

/// The contents of the ConfigMap for [`Daemon::config_map`].
pub fn files(name: &str, text: String, setup: &Setup<'_>) -> BTreeMap<String, String> {
    [
        (name.to_owned(), text),
        (CA_FILE.to_owned(), setup.authority.to_owned()),
    ]
    .into()
}

/// The volume with the configuration file, the certificate of the authority, and the key in `seal`.
fn configuration(
    config_map: String,
    file: &str,
    optional: Option<String>,
    seal: Option<String>,
) -> Volume {
    let optional = optional.map(|file| VolumeProjection {
        config_map: Some(ConfigMapProjection {
            name: config_map.clone(),
            items: Some(vec![item(&file, &file, None)]),
            optional: Some(true),
        }),
        ..VolumeProjection::default()
    });
    let file = VolumeProjection {
        config_map: Some(ConfigMapProjection {
            name: config_map,
            items: Some([file, CA_FILE].map(|file| item(file, file, None)).into()),
            ..ConfigMapProjection::default()
        }),
        ..VolumeProjection::default()
    };
    // Owned by the pod's group.
    let key = seal.map(|secret| VolumeProjection {
        secret: Some(SecretProjection {
            name: secret,
            items: Some(vec![item("key", "seal/key", Some(0o440))]),
            ..SecretProjection::default()
        }),
        ..VolumeProjection::default()
    });
    Volume {
        name: "config".to_owned(),
        projected: Some(ProjectedVolumeSource {
            default_mode: Some(0o444),
            sources: Some(std::iter::once(file).chain(key).chain(optional).collect()),
        }),
        ..Volume::default()
    }
}

/// A writable mount of a volume.
pub fn mount(volume: &str, path: &str) -> VolumeMount {
    VolumeMount {
        name: volume.to_owned(),
        mount_path: path.to_owned(),
        ..VolumeMount::default()
    }
}

/// A claim of a disk for one pod.
pub fn disk(size: &str, class: Option<&String>) -> PersistentVolumeClaimSpec {
    PersistentVolumeClaimSpec {
        access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
        volume_mode: Some("Filesystem".to_owned()),
        resources: Some(VolumeResourceRequirements {
            requests: Some(quantities([("storage", size)])),
            ..VolumeResourceRequirements::default()
        }),
        storage_class_name: class.cloned(),
        ..PersistentVolumeClaimSpec::default()
    }
}

/// A volume that is a directory of the node, which is created if it does not exist.
pub fn host_directory(name: &str, path: String) -> Volume {
    Volume {
        name: name.to_owned(),
        host_path: Some(HostPathVolumeSource {
            path,
            type_: Some("DirectoryOrCreate".to_owned()),
        }),
        ..Volume::default()
    }
}

/// An environment variable with the value of a field of the pod.
pub fn field_variable(name: &str, field: &str) -> EnvVar {
    EnvVar {
        name: name.to_owned(),
        value_from: Some(EnvVarSource {
            field_ref: Some(ObjectFieldSelector {
                api_version: Some("v1".to_owned()),
                field_path: field.to_owned(),
            }),
            ..EnvVarSource::default()
        }),
        ..EnvVar::default()
    }
}

/// A container without any privilege.
fn unprivileged() -> SecurityContext {
    SecurityContext {
        allow_privilege_escalation: Some(false),
        read_only_root_filesystem: Some(true),
        capabilities: Some(Capabilities {
            drop: Some(vec!["ALL".to_owned()]),
            ..Capabilities::default()
        }),
        ..SecurityContext::default()
    }
}

/// A container of root with a single capability.
pub fn root_with(capability: &str) -> SecurityContext {
    let mut context = SecurityContext {
        run_as_user: Some(0),
        run_as_non_root: Some(false),
        ..unprivileged()
    };
    context.capabilities.get_or_insert_default().add = Some(vec![capability.to_owned()]);
    context
}

/// The system calls that container runtimes allow.
pub fn seccomp() -> SeccompProfile {
    SeccompProfile {
        type_: "RuntimeDefault".to_owned(),
        ..SeccompProfile::default()
    }
}

/// Resources of containers and volumes, by name.
pub type Quantities = BTreeMap<String, resource::Quantity>;

/// Quantities with these names and values.
pub fn quantities<const N: usize>(quantities: [(&str, &str); N]) -> Quantities {
    quantities
        .map(|(name, value)| (name.to_owned(), resource::Quantity(value.to_owned())))
        .into()
}

/// What the user gave, else our defaults; volumes in memory and in ephemeral storage are added to it.
fn resources(
    settings: &PodSettings,
    memory_volumes: u64,
    ephemeral_storage: u64,
) -> ResourceRequirements {
    let given = settings.resources.clone().unwrap_or_default();
    let list = |list: Option<ResourceList>, cpu: Option<&str>, memory: u64| {
        let list = list.unwrap_or_default();
        let memory = list.memory.as_ref().map_or(memory, Quantity::bytes);
        let mut all = quantities([("memory", &bytes(memory + memory_volumes))]);
        let given = list.cpu.map(|cpu| match cpu {
            IntOrString::Int(cores) => cores.to_string(),
            IntOrString::String(text) => text,
        });
        if let Some(cpu) = given.as_deref().or(cpu) {
            all.extend(quantities([("cpu", cpu)]));
        }
        all
    };
    let limit = given.limits.as_ref().and_then(|l| l.memory.as_ref());
    let limit = limit.map_or(MEMORY_LIMIT, Quantity::bytes);
    let requested = given.requests.as_ref().and_then(|r| r.memory.as_ref());
    // A request must not exceed the limit.
    let limit = requested.map_or(limit, |memory| memory.bytes().max(limit));
    let cpu_limit = given.limits.as_ref().and_then(|l| l.cpu.clone());
    let default_cpu = cpu_limit.is_none().then_some("100m");
    let mut requests = list(given.requests, default_cpu, limit / 2);
    if ephemeral_storage > 0 {
        // No limit: the kubelet would evict the pod for a few bytes more.
        let storage = quantities([("ephemeral-storage", &bytes(ephemeral_storage))]);
        requests.extend(storage);
    }
    ResourceRequirements {
        requests: Some(requests),
        limits: Some(list(given.limits, None, limit)),
        ..ResourceRequirements::default()
    }
}

/// A number of bytes as Kubernetes writes it, so that what is applied reads back the same.
fn bytes(bytes: u64) -> String {
    let units = [("Gi", 1_u64 << 30), ("Mi", 1 << 20), ("Ki", 1 << 10)];
    let unit = units.iter().find(|(_, size)| bytes.is_multiple_of(*size));
    unit.map_or(bytes.to_string(), |(name, size)| {
        format!("{}{name}", bytes / size)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn memory_volumes_are_added_to_the_resources() {
        let given = |text: &str| -> PodSettings { serde_json::from_str(text).unwrap() };
        let of = |text: &str, volumes| {
            serde_json::to_value(resources(&given(text), volumes, 0)).unwrap()
        };
        let nothing = of("{}", 0);
        assert_eq!(
            nothing,
            json!({"requests": {"memory": "512Mi", "cpu": "100m"}, "limits": {"memory": "1Gi"}})
        );
        let some = of(
            r#"{"resources":{"limits":{"cpu":2,"memory":"4Gi"}}}"#,
            32 << 30,
        );
        assert_eq!(
            some,
            json!({"requests": {"memory": "34Gi"}, "limits": {"memory": "36Gi", "cpu": "2"}})
        );
        let requested = of(r#"{"resources":{"requests":{"memory":"3Gi"}}}"#, 0);
        assert_eq!(requested["limits"]["memory"], "3Gi");
        let cached = resources(&given("{}"), 0, 10 << 30).requests.unwrap();
        assert_eq!(cached["ephemeral-storage"].0, "10Gi");
        assert_eq!(bytes(1_000_000_001), "1000000001");
    }
}
