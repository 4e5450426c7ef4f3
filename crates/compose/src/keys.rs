//! The keys of the Compose specification, by what becomes of them. Lists are separated by spaces.

pub(crate) struct Keys {
    /// Translated, or true of every VM anyway.
    pub accepted: &'static str,
    /// Left out with a note.
    pub ignored: &'static str,
    /// With what to do instead.
    pub refused: &'static [(&'static str, &'static str)],
}

const DEVICES: &str = "a VM has no devices of its host; remove it if the service can do without";

pub(crate) const TOP: Keys = Keys {
    accepted: "name version services volumes networks secrets configs include",
    ignored: "",
    refused: &[("models", "run the model as a service")],
};

pub(crate) const SERVICE: Keys = Keys {
    accepted: "image build command entrypoint environment env_file user working_dir stop_signal stop_grace_period restart \
               healthcheck ports expose volumes secrets configs depends_on links networks network_mode container_name hostname \
               profiles deploy scale mem_limit mem_reservation cpus init privileged cap_add attach extends extra_hosts",
    ignored: "labels label_file annotations logging pull_policy platform tty stdin_open read_only tmpfs shm_size ulimits sysctls \
              security_opt cap_drop group_add domainname dns dns_opt dns_search mac_address cgroup cgroup_parent cpu_count \
              cpu_percent cpu_period cpu_quota cpu_shares cpuset memswap_limit mem_swappiness oom_kill_disable oom_score_adj \
              pids_limit blkio_config storage_opt userns_mode isolation develop pull_refresh_after cpu_rt_period cpu_rt_runtime",
    refused: &[
        ("devices device_cgroup_rules gpus runtime", DEVICES),
        ("pid ipc uts", "each replica has its own kernel; put programs that share one into the same image"),
        ("volumes_from", "name the volumes"),
        ("external_links", "use the address itself, or the name of a VM or app"),
        ("pre_start post_start pre_stop", "put the commands into the entrypoint"),
        ("provider models", "run that program as a service"),
        ("use_api_socket", "no VM reaches a socket of its host"),
        ("credential_spec", "it is for containers on Windows"),
    ],
};

pub(crate) const BUILD: Keys = Keys {
    accepted: "context dockerfile dockerfile_inline args target secrets no_cache",
    ignored: "labels tags cache_from cache_to no_cache_filter pull platforms network shm_size ulimits isolation provenance sbom \
              extra_hosts",
    refused: &[
        ("additional_contexts", "use stages of one Dockerfile"),
        ("ssh", "pass the key under `secrets`"),
        ("privileged entitlements", "build this image elsewhere, and name it under `image`"),
    ],
};

pub(crate) const DEPLOY: Keys = Keys {
    accepted: "replicas resources mode restart_policy update_config",
    ignored: "labels endpoint_mode rollback_config",
    refused: &[("placement", "use `x-muster: {node_label: {KEY: VALUE}}`")],
};
pub(crate) const UPDATE: Keys =
    Keys { accepted: "order", ignored: "parallelism delay failure_action monitor max_failure_ratio", refused: &[] };
pub(crate) const RESTART: Keys = Keys { accepted: "condition", ignored: "delay max_attempts window", refused: &[] };
pub(crate) const RESOURCES: Keys =
    Keys { accepted: "cpus memory", ignored: "pids", refused: &[("devices generic_resources", DEVICES)] };
pub(crate) const HEALTH: Keys =
    Keys { accepted: "test interval timeout retries start_period disable", ignored: "start_interval", refused: &[] };
pub(crate) const PORT: Keys =
    Keys { accepted: "target published host_ip protocol mode name app_protocol", ignored: "", refused: &[] };
pub(crate) const MOUNT: Keys = Keys {
    accepted: "type source target read_only volume",
    ignored: "bind tmpfs consistency",
    refused: &[("image", "copy its files into the service's image")],
};
pub(crate) const MOUNT_OPTIONS: Keys =
    Keys { accepted: "", ignored: "nocopy labels", refused: &[("subpath", "use a volume of its own")] };
pub(crate) const VOLUME: Keys = Keys {
    accepted: "name external driver",
    ignored: "labels",
    refused: &[("driver_opts", "a volume is a disk on a node; fill it with `muster vm cp`")],
};
pub(crate) const ATTACHMENT: Keys = Keys {
    accepted: "aliases",
    ignored: "priority gw_priority mac_address interface_name driver_opts",
    refused: &[("ipv4_address ipv6_address link_local_ips", "reach the service by its name")],
};
pub(crate) const SECRET: Keys = Keys { accepted: "source target", ignored: "uid gid mode", refused: &[] };
pub(crate) const CONFIG: Keys = Keys { accepted: "source target mode", ignored: "uid gid", refused: &[] };

// Released versions did not look into these, so an unknown key there only gets a note.
pub(crate) const RESOURCE_KINDS: Keys = Keys { accepted: "limits reservations", ignored: "", refused: &[] };
pub(crate) const DEPENDENCY: Keys = Keys { accepted: "condition required restart", ignored: "", refused: &[] };
pub(crate) const ENV_FILE: Keys = Keys { accepted: "path required format", ignored: "", refused: &[] };
pub(crate) const NETWORK: Keys = Keys {
    accepted: "internal driver_opts",
    ignored: "name driver ipam external enable_ipv4 enable_ipv6 attachable labels",
    refused: &[],
};
pub(crate) const DECLARED_SECRET: Keys = Keys {
    accepted: "name external file environment content",
    ignored: "labels driver driver_opts template_driver",
    refused: &[],
};
pub(crate) const DECLARED_CONFIG: Keys =
    Keys { accepted: "name file environment content", ignored: "labels external template_driver", refused: &[] };

impl Keys {
    /// Returns the advice for a refused key, or `None` if the key is not refused.
    pub fn refusal(&self, key: &str) -> Option<&'static str> {
        self.refused.iter().find(|(list, _)| is_in(list, key)).map(|(_, instead)| *instead)
    }

    pub fn ignores(&self, key: &str) -> bool {
        is_in(self.ignored, key)
    }

    pub fn knows(&self, key: &str) -> bool {
        is_in(self.accepted, key) || self.ignores(key) || self.refusal(key).is_some() || key.starts_with("x-")
    }
}

fn is_in(list: &str, key: &str) -> bool {
    list.split_whitespace().any(|known| known == key)
}
