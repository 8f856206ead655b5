//! Who may call what, among processes that show each other certificates.

use forebay_types::Principal;

/// Whether a process (`None`: it has no certificate) may call a method, such as `/forebay.v1.Metadata/Usage`, of the
/// process `own`.
pub fn may_call(method: &str, caller: Option<&Principal>, own: &Principal) -> bool {
    let Some((service, method)) = method
        .strip_prefix("/forebay.v1.")
        .and_then(|method| method.split_once('/'))
    else {
        return false;
    };
    let Some(caller) = caller else {
        return service == "Certificates";
    };
    // Masters, workers and gateways have to do with their own cluster only.
    if caller.cluster().is_some() && caller.cluster() != own.cluster() {
        return false;
    }
    match caller {
        // People act through a master: with `kubectl exec`.
        Principal::Master { .. } => match service {
            "Raft" | "Admin" | "Metadata" | "Locks" | "Keys" | "Locations" | "WorkerData"
            | "Insight" | "WorkerInsight" | "Copies" | "Unsent" | "Recovery" => true,
            "Registry" => method == "Topology",
            "WriteBack" => method == "Dirty",
            _ => false,
        },
        Principal::Worker { .. } => match service {
            "Registry" | "Replication" | "Scratch" => true,
            "WriteBack" => method != "Dirty",
            "Metadata" => method == "ReportStale",
            "WorkerData" => matches!(method, "Read" | "Reads"),
            "Raft" => method == "Hello",
            _ => false,
        },
        Principal::Node(_) => match service {
            "Metadata" | "Locks" | "Locations" => true,
            "Registry" => method == "Topology",
            "WriteBack" => method == "Dirty",
            "WorkerData" => matches!(method, "Read" | "Reads" | "Keep"),
            // Whether a master lives.
            "Raft" => method == "Hello",
            _ => false,
        },
        Principal::Gateway { .. } => match service {
            "Metadata" | "Keys" | "Gateways" => true,
            "Registry" => method == "Topology",
            "WorkerData" => matches!(method, "Read" | "Reads" | "Keep"),
            "Raft" => method == "Hello",
            _ => false,
        },
        Principal::Operator => match service {
            "Admin" | "Insight" | "Healing" => true,
            "Recovery" => method == "StoreBackup",
            "Raft" => method == "Hello",
            _ => false,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All methods of all services.
    const METHODS: &str = include_str!(concat!(env!("OUT_DIR"), "/methods.txt"));

    /// The table of `docs/operate/security.md`: for each service or method who may call it. M: masters, W: workers, N: FUSE
    /// hosts, G: gateways, O: the operator, -: everybody.
    const TABLE: &[(&str, &str)] = &[
        ("/Admin/", "M O"),
        ("/Certificates/", "-"),
        ("/Copies/", "M"),
        ("/FuseHost/", ""),
        ("/Gateways/", "G"),
        ("/Insight/", "M O"),
        ("/WorkerInsight/", "M"),
        ("/Keys/", "M G"),
        ("/Locations/", "M N"),
        ("/Locks/", "M N"),
        ("/Metadata/ReportStale", "M W N G"),
        ("/Metadata/", "M N G"),
        ("/Raft/Hello", "M W N G O"),
        ("/Healing/", "O"),
        ("/Recovery/StoreBackup", "M O"),
        ("/Recovery/", "M"),
        ("/Raft/", "M"),
        ("/Registry/Credentials", "W"),
        ("/Registry/Heartbeat", "W"),
        ("/Registry/Register", "W"),
        ("/Registry/Topology", "M W N G"),
        ("/Replication/", "W"),
        ("/Scratch/", "W"),
        ("/Unsent/", "M"),
        ("/WriteBack/Dirty", "M N"),
        ("/WriteBack/", "W"),
        ("/WorkerData/Read", "M W N G"),
        ("/WorkerData/Reads", "M W N G"),
        ("/WorkerData/Keep", "M N G"),
        ("/WorkerData/Load", "M"),
        ("/WorkerData/Free", "M"),
        ("/WorkerData/", "M"),
    ];

    fn master(cluster: &str) -> Principal {
        let cluster = cluster.to_owned();
        Principal::Master { cluster, id: 1 }
    }

    fn worker(cluster: &str) -> Principal {
        let cluster = cluster.to_owned();
        let node = "n".to_owned();
        Principal::Worker { cluster, node }
    }

    fn gateway(cluster: &str) -> Principal {
        let cluster = cluster.to_owned();
        let node = "n".to_owned();
        Principal::Gateway { cluster, node }
    }

    #[test]
    fn every_method_is_for_those_whom_the_table_names() {
        let callers = [
            ("M", master("c")),
            ("W", worker("c")),
            ("N", Principal::Node("n".to_owned())),
            ("G", gateway("c")),
            ("O", Principal::Operator),
        ];
        assert!(METHODS.lines().count() > 30);
        for method in METHODS.lines() {
            let row = TABLE.iter().find(|(of, _)| {
                method
                    .trim_start_matches("/forebay.v1.")
                    .starts_with(of.trim_start_matches('/'))
            });
            let (_, allowed) = row.unwrap_or_else(|| panic!("{method} is not in the table"));
            let own = master("c");
            assert_eq!(may_call(method, None, &own), *allowed == "-", "{method}");
            if *allowed == "-" {
                continue;
            }
            for (letter, caller) in &callers {
                let may = may_call(method, Some(caller), &own);
                assert_eq!(may, allowed.contains(letter), "{method} by {caller}");
            }
            for foreign in [master("other"), worker("other"), gateway("other")] {
                assert!(!may_call(method, Some(&foreign), &own), "{method}");
            }
        }
        assert!(!may_call("/elsewhere/x", Some(&master("c")), &master("c")));
    }
}
