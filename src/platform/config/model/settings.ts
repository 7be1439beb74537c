/**
 * All node settings, each with its `muster.toml` key, flag, environment variable and default.
 * Precedence, highest first: flag, environment variable, file, default. `docs/reference/config.md`
 * is generated from this table.
 */

export type SettingKind =
  /** IP address to listen on. */
  | 'address'
  | 'ipv4'
  /** IP addresses and CIDR ranges; comma-separated in an environment variable. */
  | 'ranges'
  /** 0 to 65535; 0 selects any free port. */
  | 'port'
  /** Items of the form `HOST` or `HOST:PORT`; comma-separated in an environment variable or flag. */
  | 'hosts'
  /** A node name: a DNS label. */
  | 'name'
  /** A private domain, which is not part of the public DNS. */
  | 'domain'
  /** A name in the public DNS, or any other domain with at least two labels. */
  | 'public-domain'
  /** An `https:` URL without a path. */
  | 'origin'
  | 'text'
  /** A Serf encryption key in base64: 16, 24 or 32 bytes. Never displayed. */
  | 'gossip-key'
  /** A size such as 512m or 8g. */
  | 'size'
  /** A size, or 0. */
  | 'size-or-none'
  /** Bytes per second, written as a size. */
  | 'rate'
  /** A duration such as 90s or 5m. */
  | 'duration'
  /** A number of nodes, each of which can have two control links during a renewal. */
  | 'node-count'
  /** A number of CPUs, which may be fractional. */
  | 'cpus'
  /** The speed of one CPU; see `speedRange`. */
  | 'speed'
  /** Strings; comma-separated in an environment variable or flag. */
  | 'list'
  /** Host accounts, and groups as `@group`; comma-separated in an environment variable. */
  | 'accounts'
  /** E-mail addresses, groups as `@group`, or `*`; comma-separated in an environment variable. */
  | 'members'
  /** `sqlite`, `sqlite:PATH` or a `postgres:` URL. Never displayed if it contains a password. */
  | 'store'
  /** `s3://BUCKET` or `s3://BUCKET/PREFIX`. */
  | 's3-url'
  /** An `http:` or `https:` URL without credentials. */
  | 'endpoint'
  /** `off`, `otlp`, or the `udp:`, `tcp:` or `tls:` URL of a syslog server. */
  | 'log-target'
  /** E-mail addresses; comma-separated in an environment variable. */
  | 'emails'
  /** A program and its arguments: an array in the file, or JSON in an environment variable. */
  | 'command'
  | { readonly oneOf: readonly string[] };

export interface Setting {
  /** A dotted key: `ports.https` is `https` in the table `[ports]`. */
  readonly key: string;
  /** Null if the setting has no command-line flag. */
  readonly flag: string | null;
  readonly variable: string;
  readonly kind: SettingKind;
  readonly default: string | null;
  readonly description: string;
}

/**
 * A table entry. The environment variable is derived from the key (`MUSTER_LOG_LEVEL`) unless it is
 * given.
 */
type SettingEntry = Pick<Setting, 'key' | 'kind' | 'description'> & Partial<Setting>;

const table = [
  {
    key: 'name',
    flag: '--name',
    kind: 'name',
    description:
      'node name, which overrides any existing name; default: the host name, or the name set by `muster nodes rename`',
  },
  {
    key: 'cluster',
    kind: 'name',
    default: 'home',
    description: 'name of the cluster that the first `muster up` creates',
  },
  {
    key: 'domain',
    kind: 'domain',
    description:
      'local DNS domain that node certificates also cover; must be under lan, home.arpa, internal or local; default: detected from the network',
  },
  {
    key: 'bind',
    flag: '--bind',
    kind: 'address',
    default: '0.0.0.0',
    description:
      'IP address that the servers of this node listen on; the default includes private IPv6 addresses, and :: also global ones',
  },
  {
    key: 'advertise',
    flag: '--advertise',
    kind: 'hosts',
    default: '',
    description:
      'further addresses at which remote machines reach the HTTPS port while this node is a controller, such as a public name or a forwarded port: `HOST` or `HOST:PORT`',
  },
  {
    key: 'reach',
    flag: '--reach',
    kind: { oneOf: ['auto', 'direct', 'outbound'] },
    default: 'auto',
    description:
      '`outbound` for a worker that accepts no connections, as behind NAT, or `direct` if all nodes can connect to it; `auto` detects this when the node joins, and afterwards keeps the current mode',
  },
  {
    key: 'ephemeral.enabled',
    kind: { oneOf: ['on', 'off'] },
    default: 'off',
    description:
      'whether the node is an ephemeral worker, which leaves the cluster when it stops; `muster join --ephemeral` sets this',
  },
  {
    key: 'ephemeral.wall_time',
    kind: 'duration',
    description: 'time after its start by which an ephemeral worker has ended; default: no limit',
  },
  {
    key: 'ephemeral.idle_timeout',
    kind: 'duration',
    default: '5m',
    description: 'time without a task after which an ephemeral worker ends; 0 disables it',
  },
  {
    key: 'ephemeral.disconnect_timeout',
    kind: 'duration',
    default: '2m',
    description: 'time without a controller after which an ephemeral worker ends',
  },
  {
    key: 'hypercore_key_file',
    kind: 'text',
    description: 'file (mode 0600) with the API key that all clients of ports.hypercore act as',
  },
  {
    key: 'ports.https',
    flag: '--http-port',
    variable: 'MUSTER_HTTP_PORT',
    kind: 'port',
    default: '7443',
    description: 'HTTPS port for the console and the API (REST, SSE and text)',
  },
  {
    key: 'ports.link',
    flag: '--link-port',
    variable: 'MUSTER_LINK_PORT',
    kind: 'port',
    default: '7947',
    description: 'port on which a controller accepts control links from workers',
  },
  {
    key: 'ports.gossip',
    flag: '--gossip-port',
    variable: 'MUSTER_GOSSIP_PORT',
    kind: 'port',
    default: '7946',
    description: 'UDP and TCP port for gossip membership (Serf)',
  },
  {
    key: 'ports.gateway',
    flag: '--gateway-port',
    variable: 'MUSTER_GATEWAY_PORT',
    kind: 'port',
    description:
      'HTTPS port of the gateway, opened once the cluster has a service; default: 443, or 8443 if 443 is in use',
  },
  {
    key: 'ports.memory',
    flag: '--memory-port',
    variable: 'MUSTER_MEMORY_PORT',
    kind: 'port',
    description: 'port for remote memory; default: 9999, or any free port if 9999 is in use',
  },
  {
    key: 'ports.beacon',
    flag: '--beacon-port',
    variable: 'MUSTER_BEACON_PORT',
    kind: 'port',
    default: '47100',
    description:
      'UDP multicast port for LAN beacons; unicast uses the next port; 0 disables beacons',
  },
  {
    key: 'beacon.enabled',
    kind: { oneOf: ['on', 'off'] },
    default: 'on',
    description: 'whether this node announces itself on the LAN and discovers other nodes',
  },
  {
    key: 'beacon.interfaces',
    kind: 'list',
    default: '',
    description:
      'network interfaces for beacons; default: all interfaces connected to a physical network',
  },
  {
    key: 'beacon.peers',
    kind: 'list',
    default: '',
    description: 'host names or IPv4 addresses of nodes that multicast cannot reach',
  },
  {
    key: 'beacon.profile',
    kind: { oneOf: ['lan', 'metered'] },
    description:
      'beacon interval: 5 s (`lan`) or 30 s (`metered`); default: `lan`, or `metered` on a metered node',
  },
  {
    key: 'ports.hypercore',
    variable: 'MUSTER_HYPERCORE_PORT',
    kind: 'port',
    description:
      'port on 127.0.0.1 for Hypercore’s plaintext gRPC API, on which every local user acts as the key in hypercore_key_file; Hypercore’s CLI expects 8000; default: off',
  },
  {
    key: 'profile',
    kind: { oneOf: ['normal', 'metered'] },
    default: 'normal',
    description:
      '`metered` saves traffic and battery: one heartbeat per minute, heartbeat timeouts twelve times as long, and slower gossip and beacons',
  },
  {
    key: 'gossip.key',
    kind: 'gossip-key',
    description:
      'Serf encryption key, for sharing a cluster with Serf agents; default: a key that the cluster generates',
  },
  {
    key: 'gossip.encryption',
    flag: '--gossip-encryption',
    kind: { oneOf: ['on', 'off'] },
    default: 'on',
    description: 'whether gossip is encrypted; must be the same on all nodes',
  },
  {
    key: 'gossip.profile',
    kind: { oneOf: ['lan', 'wan', 'local', 'calm'] },
    description: 'gossip timing profile; default: `lan`, or `calm` on a metered node',
  },
  {
    key: 'store',
    kind: 'store',
    default: 'sqlite',
    description:
      'where a controller stores its state: `sqlite` (in the data directory, MUSTER_HOME), `sqlite:PATH` or `postgres://USER@HOST/DATABASE`',
  },
  {
    key: 'store_password_file',
    kind: 'text',
    description:
      'file (mode 0600) whose first line is the password of the PostgreSQL user in `store`',
  },
  {
    key: 'controllers.lease',
    kind: 'duration',
    default: '10s',
    description:
      'how long the leader lease lasts, from 2s to 1m; a longer lease tolerates slower machines but delays failover',
  },
  {
    key: 'controllers.write_cache_max',
    kind: 'size-or-none',
    default: null,
    description:
      'unwritten data that the kernel may cache for the disk of a controller, so that large writes do not delay commits; 0 for no limit; default: 4m on an SD card, eMMC or any disk below 30 MB/s',
  },
  {
    key: 'backups.enabled',
    kind: { oneOf: ['on', 'off'] },
    default: 'on',
    description: 'whether the controller creates encrypted backups automatically',
  },
  {
    key: 'backups.interval',
    kind: 'duration',
    default: '15m',
    description:
      'time between automatic backups, at least 1s; a backup is skipped if nothing has changed',
  },
  {
    key: 'backups.node',
    kind: 'name',
    description:
      'managed worker that keeps the automatic backups; default: the longest-standing one that is online',
  },
  {
    key: 'backups.directory',
    kind: 'text',
    description:
      'existing directory, such as a network mount, that receives the automatic backups instead of a worker; a relative path is in the data directory',
  },
  {
    key: 'backups.files_max',
    kind: 'size-or-none',
    default: '256m',
    description:
      'total size of the task inputs in an automatic backup; above the limit, the largest files are omitted',
  },
  {
    key: 'backups.keep_max',
    kind: 'size-or-none',
    default: '2g',
    description:
      'disk space for the automatic backups that this node keeps, as a worker or in `backups.directory`; with 0, it keeps none',
  },
  {
    key: 'files.keep_max',
    kind: 'size',
    description:
      'disk space for task input and output files on a controller; above the limit, the oldest inputs and fetched outputs that no waiting or running task needs are deleted; default: a quarter of the disk',
  },
  {
    key: 'files.keep_for',
    kind: 'duration',
    default: '30d',
    description: 'how long task inputs and fetched outputs are retained after their last use',
  },
  {
    key: 'files.account_max',
    kind: 'size',
    description:
      'per-account quota on a controller for unfetched outputs and other files that cannot be deleted yet; admins are exempt; default: as much space as remains free for other accounts',
  },
  {
    key: 'files.s3',
    kind: 's3-url',
    description:
      '`s3://BUCKET/PREFIX` in which to store task files; default: the disks of the controllers',
  },
  {
    key: 'files.s3_endpoint',
    kind: 'endpoint',
    description: 'URL of the S3 server; default: Amazon S3 in `files.s3_region`',
  },
  {
    key: 'files.s3_region',
    kind: 'name',
    default: 'us-east-1',
    description: 'region of the S3 bucket',
  },
  {
    key: 'files.s3_credentials_file',
    kind: 'text',
    description:
      'file (mode 0600) whose first line is `ACCESS_KEY_ID:SECRET_ACCESS_KEY` for `files.s3`',
  },
  {
    key: 'worker.cpus',
    kind: 'cpus',
    description:
      'CPUs offered to tasks, unless overridden by `muster lend set --cpus`; default: all',
  },
  {
    key: 'worker.speed',
    kind: 'speed',
    description:
      'speed of one CPU, on the scale that `muster nodes list` shows; default: measured by a benchmark',
  },
  {
    key: 'worker.memory',
    kind: 'size',
    description:
      'memory offered to tasks, unless overridden by `muster lend set --memory`; default and maximum: all memory',
  },
  {
    key: 'memory.lend',
    kind: 'size-or-none',
    description:
      'memory that clients can allocate on this node as remote memory (`muster mem`); 0 disables it; default: a quarter of total memory',
  },
  {
    key: 'memory.lend_gpu',
    kind: 'size-or-none',
    description:
      'GPU memory that clients can allocate on this node (`muster mem alloc --gpu`); default: a quarter of the memory of the GPU',
  },
  {
    key: 'worker.tags',
    kind: 'list',
    default: '',
    description: 'tags for this node, in addition to those detected from its hardware',
  },
  {
    key: 'worker.isolation_max',
    kind: { oneOf: ['none', 'limits', 'sandbox', 'container', 'microvm'] },
    default: 'microvm',
    description: 'highest isolation level that this node tries to use',
  },
  {
    key: 'worker.microvm_kernel',
    kind: 'text',
    description:
      'absolute path of the `vmlinuz-VERSION` that microVMs boot, with its modules in `../lib/modules/VERSION`; default: the newest suitable kernel in /boot',
  },
  {
    key: 'worker.isolation_min',
    kind: { oneOf: ['none', 'limits', 'sandbox'] },
    description:
      'lowest isolation level at which this node runs a task; a value below `sandbox` also turns Landlock off, and admits work of any role that the node cannot isolate; default: `sandbox` on a lent machine, `none` as root, otherwise the highest level that the node has, up to `sandbox`',
  },
  {
    key: 'worker.allow_unconfined',
    kind: { oneOf: ['on', 'off'] },
    default: 'off',
    description:
      'whether a machine with neither a sandbox nor Landlock runs the tasks of admins, which can then use the files of the user who started the node; `muster up` and `muster join` offer to set it',
  },
  {
    key: 'worker.host_network',
    kind: { oneOf: ['everyone', 'permitted', 'forbid'] },
    default: 'permitted',
    description:
      'whose tasks may use the network namespace of this machine, with `--host-network` or because the node cannot create a network for them; `permitted` means admins and the users given `muster users limit NAME --host-network`; `forbid` also rejects tasks without a sandbox',
  },
  {
    key: 'worker.private_images',
    kind: { oneOf: ['admins', 'everyone'] },
    default: 'admins',
    description:
      'whose tasks may use the `docker login` and the local images of this machine, in addition to those of its local user',
  },
  {
    key: 'worker.insecure_registries',
    kind: 'list',
    default: '',
    description:
      'image registries that are accessed without TLS, as written in image names, such as `nas.local:5000`',
  },
  {
    key: 'worker.micromamba_mirror',
    kind: 'text',
    default: 'https://github.com/mamba-org/micromamba-releases/releases/download',
    description:
      'URL below which a node without micromamba finds `VERSION/micromamba-PLATFORM`, to install the packages of tasks',
  },
  {
    key: 'worker.etc_entries',
    kind: 'list',
    default: '',
    description:
      'files and directories in /etc, such as `pip.conf` or `profile.d`, that every sandbox on a managed machine can read',
  },
  {
    key: 'worker.rank_firewall',
    kind: { oneOf: ['on', 'off'] },
    default: 'on',
    description:
      'whether a node with root lets only the nodes of a multi-node job connect to its ranks; this needs nftables',
  },
  {
    key: 'worker.nvidia_gpus',
    kind: 'list',
    variable: 'CUDA_VISIBLE_DEVICES',
    default: 'all',
    description:
      'the NVIDIA GPUs that Muster may use, by their indices or UUIDs in nvidia-smi; an empty list keeps all of them back',
  },
  {
    key: 'worker.opt_directories',
    kind: 'list',
    default: '',
    description:
      'directories directly in /opt that sandboxes can read, in addition to known toolchains such as CUDA, ROCm and conda',
  },
  {
    key: 'worker.user_namespaces',
    kind: { oneOf: ['on', 'off'] },
    default: 'off',
    description:
      'let Slurm jobs create user namespaces, mount file systems in them and use FUSE, as Apptainer does; this exposes more of the kernel to every submitter',
  },
  {
    key: 'worker.proxy',
    kind: { oneOf: ['on', 'with-password', 'off'] },
    default: 'on',
    description:
      'give the HTTP proxy of this node to workloads with network access; with-password also shows its credentials to every submitter',
  },
  {
    key: 'worker.min_role',
    kind: { oneOf: ['submitter', 'admin'] },
    description:
      'lowest role whose tasks this node runs; default: `admin` on a controller that was started without root, otherwise `submitter`',
  },
  {
    key: 'worker.grace_max',
    kind: 'duration',
    default: '1m',
    description:
      'maximum grace period that a task can request (`--grace`) to save its work before it is killed',
  },
  {
    key: 'worker.transfer_rate_max',
    kind: 'rate',
    description:
      'bytes per second that this node transfers for inputs, outputs, logs and images, in both directions together; default: no limit',
  },
  {
    key: 'console.url',
    kind: 'origin',
    description:
      'URL under which browsers reach the console, used in links and for signing in to services; default: the address of the controller',
  },
  {
    key: 'console.redirect',
    kind: { oneOf: ['on', 'off'] },
    default: 'on',
    description:
      'whether a node that was started as root listens on port 443 even without services, to redirect `https://NODE.local/` to the console; has no effect if `ports.gateway` is set',
  },
  {
    key: 'gateway.domain',
    kind: 'public-domain',
    description:
      'base domain of services, whose URLs become `https://NAME.DOMAIN`; default: `local`',
  },
  {
    key: 'gateway.virtual_ip',
    kind: 'ipv4',
    description:
      'unused address in the local subnet, which one healthy gateway with this setting holds; needs root and keepalived',
  },
  {
    key: 'gateway.trusted_proxies',
    kind: 'ranges',
    default: '',
    description:
      'reverse proxies and tunnels from which this node’s gateway accepts `X-Forwarded-For` and `X-Forwarded-Proto`',
  },
  {
    key: 'acme.enabled',
    kind: { oneOf: ['on', 'off'] },
    default: 'on',
    description:
      'whether the controller obtains certificates for `--domain` and `gateway.domain`, which accepts the terms of service of the CA',
  },
  {
    key: 'acme.directory',
    kind: 'endpoint',
    default: 'https://acme-v02.api.letsencrypt.org/directory',
    description: 'directory URL of the ACME certificate authority',
  },
  {
    key: 'acme.email',
    kind: 'emails',
    default: '',
    description: 'contact address of the ACME account',
  },
  {
    key: 'acme.ca_file',
    kind: 'text',
    description: 'PEM file with the CA of a private ACME server; default: the CAs of the system',
  },
  {
    key: 'acme.dns_command',
    kind: 'command',
    description:
      'command that creates and deletes TXT records for DNS-01 challenges; default: use HTTP-01 challenges on port 80',
  },
  {
    key: 'users.sharing',
    kind: { oneOf: ['on', 'shares', 'off'] },
    default: 'shares',
    description:
      "what submitters get without a grant: with `shares`, they can mount the shares of managed machines read-only; with `on`, they can also read each other's tasks",
  },
  {
    key: 'pam.enabled',
    kind: { oneOf: ['on', 'off'] },
    default: 'off',
    description:
      'whether operating system accounts on the controller can sign in to the console through PAM',
  },
  {
    key: 'pam.service',
    kind: 'name',
    default: 'login',
    description: 'PAM service that authenticates these accounts: the name of a file in /etc/pam.d',
  },
  {
    key: 'pam.admins',
    kind: 'accounts',
    default: '',
    description: 'accounts and groups (such as `@sudo`) that sign in with the admin role',
  },
  {
    key: 'pam.submitters',
    kind: 'accounts',
    default: '',
    description: 'accounts and groups that sign in with the submitter role',
  },
  {
    key: 'pam.viewers',
    kind: 'accounts',
    default: '',
    description:
      'accounts and groups that sign in with the viewer role; an account that matches several roles gets the highest',
  },
  {
    key: 'pam.guests',
    kind: 'accounts',
    default: '',
    description: 'accounts and groups that can sign in only to services',
  },
  {
    key: 'oidc.issuer',
    kind: 'endpoint',
    description: 'issuer URL of the OpenID Connect provider for single sign-on; default: none',
  },
  {
    key: 'oidc.client_id',
    kind: 'text',
    description: 'client id of Muster at the provider',
  },
  {
    key: 'oidc.client_secret_file',
    kind: 'text',
    description: 'file (mode 0600) whose first line is the client secret; default: a public client',
  },
  {
    key: 'oidc.scopes',
    kind: 'list',
    default: 'profile,email',
    description: 'scopes to request in addition to `openid`; some providers need `groups`',
  },
  {
    key: 'oidc.groups_claim',
    kind: 'text',
    default: 'groups',
    description: 'claim that lists the groups of a user',
  },
  {
    key: 'oidc.admins',
    kind: 'members',
    default: '',
    description: 'users of the provider who get the admin role',
  },
  {
    key: 'oidc.submitters',
    kind: 'members',
    default: '',
    description: 'users of the provider who get the submitter role',
  },
  {
    key: 'oidc.viewers',
    kind: 'members',
    default: '',
    description:
      'users of the provider who get the viewer role; a user who matches several roles gets the highest',
  },
  {
    key: 'oidc.guests',
    kind: 'members',
    default: '',
    description: 'users of the provider who can sign in only to services',
  },
  {
    key: 'worker.suspend_command',
    kind: 'command',
    default: '["/bin/systemctl","suspend","--check-inhibitors=yes"]',
    description:
      'command that suspends the machine after `muster lend set --sleep-after`; it runs without a shell, as the user that started the node',
  },
  {
    key: 'controllers.nodes_max',
    kind: 'node-count',
    default: '10000',
    description: 'on a controller: the number of nodes above which further nodes cannot join',
  },
  {
    key: 'ntp.servers',
    kind: 'list',
    default: 'pool.ntp.org,time.cloudflare.com',
    description:
      'NTP servers used to measure clock drift, every 15 minutes and in `muster doctor`; an empty list disables the check',
  },
  {
    key: 'alerts.watcher',
    kind: 'name',
    description:
      'managed worker that reports when the controller is unreachable, and therefore receives the secrets of the alert channels; default: the longest-standing one that is online',
  },
  {
    key: 'log.level',
    kind: { oneOf: ['debug', 'info', 'warn', 'error'] },
    default: 'info',
    description: 'minimum level of messages to log',
  },
  {
    key: 'log.forward',
    kind: 'log-target',
    description:
      'where this node forwards its log: `off`, `otlp`, or a syslog server such as `tls://HOST:6514`, `tcp://HOST:514` or `udp://HOST:514`; default: `otlp` if `otlp.logs_endpoint` is set, otherwise `off`',
  },
  {
    key: 'log.forward_services',
    kind: { oneOf: ['on', 'off'] },
    default: 'off',
    description: 'whether the output of the services on this node is forwarded too',
  },
  {
    key: 'log.forward_ca_file',
    kind: 'text',
    description: 'PEM file with the CA of a `tls://` syslog server; default: the CAs of the system',
  },
  {
    key: 'otlp.endpoint',
    variable: 'OTEL_EXPORTER_OTLP_ENDPOINT',
    kind: 'endpoint',
    description: 'base URL of an OpenTelemetry (OTLP/HTTP) receiver, such as `http://HOST:4318`',
  },
  {
    key: 'otlp.traces',
    kind: { oneOf: ['on', 'off'] },
    default: 'on',
    description: 'whether a controller with an OTLP endpoint exports the spans of tasks',
  },
  {
    key: 'otlp.traces_endpoint',
    variable: 'OTEL_EXPORTER_OTLP_TRACES_ENDPOINT',
    kind: 'endpoint',
    description: 'full URL for spans; default: `/v1/traces` under `otlp.endpoint`',
  },
  {
    key: 'otlp.logs_endpoint',
    variable: 'OTEL_EXPORTER_OTLP_LOGS_ENDPOINT',
    kind: 'endpoint',
    description: 'full URL for logs; default: `/v1/logs` under `otlp.endpoint`',
  },
  {
    key: 'otlp.headers_file',
    kind: 'text',
    description:
      'file (mode 0600) whose first line has the HTTP headers for the receiver, as `NAME=VALUE,NAME=VALUE`; `OTEL_EXPORTER_OTLP_HEADERS` overrides it',
  },
  {
    key: 'otlp.ca_file',
    variable: 'OTEL_EXPORTER_OTLP_CERTIFICATE',
    kind: 'text',
    description: 'PEM file with the CA of the OTLP receiver; default: the CAs of the system',
  },
] as const satisfies readonly SettingEntry[];

export type SettingKey = (typeof table)[number]['key'];

/** Returns the usual environment variable of a setting. */
export function variableOf(key: string): string {
  return `MUSTER_${key.toUpperCase().replaceAll('.', '_')}`;
}

export const settings: readonly (Setting & { readonly key: SettingKey })[] = table.map(
  (setting) => ({
    flag: null,
    variable: variableOf(setting.key),
    default: null,
    ...setting,
  }),
);

/**
 * The settings that were removed after 0.1.0, by key, with their replacements. They cause a warning instead
 * of an error, so that an upgraded node starts. Never remove an entry.
 */
export const retiredSettings: ReadonlyMap<string, string> = new Map([]);
