/**
 * Every setting of a node: its key in `muster.toml`, its flag, its variable, its default. Flags win over
 * the environment, that over the file, that over the default. `docs/reference/config.md` is generated from here.
 */

export type SettingKind =
  /** IP address to listen on. */
  | 'address'
  /** 0 to 65535; 0 takes any free port. */
  | 'port'
  /** A node name: a DNS label. */
  | 'name'
  /** A domain that is not on the internet. */
  | 'domain'
  | 'text'
  /** A key of Serf in base64: 16, 24 or 32 bytes. Never shown. */
  | 'gossip-key'
  /** A size such as 512m or 8g. */
  | 'size'
  /** Or 0. */
  | 'size-or-none'
  /** A duration such as 90s or 5m. */
  | 'duration'
  /** A number of CPUs, may be a fraction. */
  | 'cpus'
  /** Texts, separated by commas in a variable or flag. */
  | 'list'
  /** Accounts of the machine, and its groups as `@group`; separated by commas in a variable. */
  | 'accounts'
  /** `http:` or `https:`. Never shown: it may hold a secret. */
  | 'secret-url'
  /** `smtp:` or `smtps:`, without a password. */
  | 'mail-server'
  /** Addresses of e-mail, separated by commas in a variable. */
  | 'emails'
  /** A program and its arguments: a list in the file, JSON in a variable. */
  | 'command'
  | { readonly oneOf: readonly string[] };

export interface Setting {
  /** Dotted: `ports.https` is `https` in the table `[ports]`. */
  readonly key: string;
  /** Null: only in the file and the environment. */
  readonly flag: string | null;
  readonly variable: string;
  readonly kind: SettingKind;
  readonly default: string | null;
  readonly description: string;
}

/** The variable of a setting is called like it, unless it says something else: `MUSTER_LOG_LEVEL`. */
type Written = Pick<Setting, 'key' | 'kind' | 'description'> & Partial<Setting>;

const all = [
  {
    key: 'name',
    flag: '--name',
    kind: 'name',
    description:
      'name of this node, also of one that has another already; default: the host name, or what `muster nodes rename` says',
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
      'domain of the network around, in which certificates name the nodes, too: below lan, home.arpa, internal or local; default: what the network says',
  },
  {
    key: 'bind',
    flag: '--bind',
    kind: 'address',
    default: '0.0.0.0',
    description: 'address that every door of this node listens on',
  },
  {
    key: 'socket_group',
    kind: 'name',
    description:
      'group of the system whose members use the node without sudo, as submitters; for a node of root',
  },
  {
    key: 'ports.https',
    flag: '--http-port',
    variable: 'MUSTER_HTTP_PORT',
    kind: 'port',
    default: '7443',
    description: 'console, REST, SSE and text, by HTTPS',
  },
  {
    key: 'ports.link',
    flag: '--link-port',
    variable: 'MUSTER_LINK_PORT',
    kind: 'port',
    default: '7947',
    description: 'links of the workers; used on a controller',
  },
  {
    key: 'ports.gossip',
    flag: '--gossip-port',
    variable: 'MUSTER_GOSSIP_PORT',
    kind: 'port',
    default: '7946',
    description: 'membership (Serf), by UDP and TCP',
  },
  {
    key: 'ports.gateway',
    flag: '--gateway-port',
    variable: 'MUSTER_GATEWAY_PORT',
    kind: 'port',
    description:
      'services, by HTTPS, once the cluster has one; default: 443, or 8443 where it is taken',
  },
  {
    key: 'ports.memory',
    flag: '--memory-port',
    variable: 'MUSTER_MEMORY_PORT',
    kind: 'port',
    description: 'memory lent to programs; default: 9999, or where that is taken any free port',
  },
  {
    key: 'ports.beacon',
    flag: '--beacon-port',
    variable: 'MUSTER_BEACON_PORT',
    kind: 'port',
    default: '47100',
    description: 'beacons on the LAN, by UDP multicast; unicast uses the next port; 0: no beacons',
  },
  {
    key: 'beacon.enabled',
    kind: { oneOf: ['on', 'off'] },
    default: 'on',
    description: 'whether this node announces itself on the LAN and listens for others',
  },
  {
    key: 'beacon.interfaces',
    kind: 'list',
    default: '',
    description: 'network interfaces for beacons; default: all that reach a real network',
  },
  {
    key: 'beacon.peers',
    kind: 'list',
    default: '',
    description: 'host names or IPv4 addresses of members that multicast does not reach',
  },
  {
    key: 'beacon.profile',
    kind: { oneOf: ['lan', 'metered'] },
    description:
      'pace of beacons, every 5 s or (`metered`) 30 s; default: `lan`, or `metered` on a metered node',
  },
  {
    key: 'ports.agent_rpc',
    flag: '--agent-rpc',
    variable: 'MUSTER_AGENT_RPC',
    kind: 'port',
    description: "Serf's agent RPC on 127.0.0.1; `serf` expects it at 7373; default: off",
  },
  {
    key: 'profile',
    kind: { oneOf: ['normal', 'metered'] },
    default: 'normal',
    description:
      '`metered` where traffic or battery count: a heartbeat a minute, all times that follow from it twelve times as long, slow gossip and beacons',
  },
  {
    key: 'gossip.key',
    kind: 'gossip-key',
    description:
      'a key of Serf, to be one cluster with agents of Serf; default: a key of the cluster’s own',
  },
  {
    key: 'gossip.encryption',
    flag: '--gossip-encryption',
    kind: { oneOf: ['on', 'off'] },
    default: 'on',
    description: 'whether membership is encrypted; the same on all nodes',
  },
  {
    key: 'gossip.profile',
    kind: { oneOf: ['lan', 'wan', 'local', 'calm'] },
    description: 'pace of membership; default: `lan`, or `calm` on a metered node',
  },
  {
    key: 'store',
    kind: 'text',
    default: 'sqlite',
    description: 'where a controller keeps its state: `sqlite` (in MUSTER_HOME) or `sqlite:PATH`',
  },
  {
    key: 'files.keep_max',
    kind: 'size',
    description:
      'what inputs and outputs of tasks may take of a controller’s disk: past it the oldest go that no waiting or running task needs; default: a quarter of the disk',
  },
  {
    key: 'files.keep_for',
    kind: 'duration',
    default: '30d',
    description: 'how long they stay after they were used last',
  },
  {
    key: 'files.account_max',
    kind: 'size',
    description:
      'what one account may have on a controller’s disk of files that cannot be deleted yet, unless it is an admin; default: as much as it leaves free for others',
  },
  {
    key: 'worker.cpus',
    kind: 'cpus',
    description: 'CPUs lent to tasks, until `muster lend set --cpus` says otherwise; default: all',
  },
  {
    key: 'worker.memory',
    kind: 'size',
    description:
      'memory lent to tasks, until `muster lend set --memory` says otherwise; default: all, never more',
  },
  {
    key: 'memory.lend',
    kind: 'size-or-none',
    description:
      'memory that programs of the cluster may allocate here (`muster mem`); 0: none; default: a quarter of what the machine has',
  },
  {
    key: 'memory.lend_gpu',
    kind: 'size-or-none',
    description:
      'the same of a GPU (`muster mem alloc --gpu`); default: a quarter of what the card has',
  },
  {
    key: 'worker.tags',
    kind: 'list',
    default: '',
    description: 'tags of this node beside those that follow from its hardware',
  },
  {
    key: 'worker.isolation_max',
    kind: { oneOf: ['none', 'limits', 'sandbox', 'container'] },
    default: 'container',
    description: 'highest isolation level that is tried',
  },
  {
    key: 'worker.isolation_min',
    kind: { oneOf: ['none', 'limits', 'sandbox'] },
    description:
      'lowest isolation level that this node lets a task run at; default: `none` as root, else `sandbox` where it can make one',
  },
  {
    key: 'worker.grace_max',
    kind: 'duration',
    default: '1m',
    description: 'the most that a task can have to save its work when it is ended (`--grace`)',
  },
  {
    key: 'pam.enabled',
    kind: { oneOf: ['on', 'off'] },
    default: 'off',
    description: 'whether accounts of the controller’s machine may sign in at the console, by PAM',
  },
  {
    key: 'pam.service',
    kind: 'name',
    default: 'login',
    description: 'PAM service that checks them: a file in /etc/pam.d',
  },
  {
    key: 'pam.admins',
    kind: 'accounts',
    default: '',
    description: 'accounts, and groups as `@sudo`, that sign in with the role admin',
  },
  {
    key: 'pam.operators',
    kind: 'accounts',
    default: '',
    description: 'the same for the role operator',
  },
  {
    key: 'pam.submitters',
    kind: 'accounts',
    default: '',
    description: 'the same for the role submitter',
  },
  {
    key: 'pam.viewers',
    kind: 'accounts',
    default: '',
    description: 'the same for the role viewer; who is named twice has the higher role',
  },
  {
    key: 'worker.shell',
    kind: { oneOf: ['on', 'off'] },
    default: 'off',
    description:
      'whether admins of the cluster may open a shell on this node, as the user that runs muster here',
  },
  {
    key: 'ntp.servers',
    kind: 'list',
    default: 'pool.ntp.org,time.cloudflare.com',
    description:
      'time servers that the clock is compared with, every 15 minutes and by `muster doctor`; empty: none',
  },
  {
    key: 'alerts.webhook',
    kind: 'secret-url',
    description: 'address that a controller posts alerts to, as JSON',
  },
  {
    key: 'alerts.webhook_secret_file',
    kind: 'text',
    description: 'file whose first line signs them (mode 0600); default: they are not signed',
  },
  {
    key: 'alerts.email_to',
    kind: 'emails',
    default: '',
    description: 'who gets alerts by e-mail; needs `alerts.smtp`',
  },
  {
    key: 'alerts.email_from',
    kind: 'emails',
    description: 'sender of these e-mails; default: the first who gets them',
  },
  {
    key: 'alerts.ntfy',
    kind: 'secret-url',
    description: 'topic of ntfy, for telephones: https://ntfy.sh/TOPIC, or on a server of your own',
  },
  {
    key: 'alerts.smtp',
    kind: 'mail-server',
    description: 'mail server: `smtps://USER@HOST:465`, or `smtp://USER@HOST:587` (STARTTLS)',
  },
  {
    key: 'alerts.smtp_password_file',
    kind: 'text',
    description: 'file whose first line is the password for it (mode 0600)',
  },
  {
    key: 'alerts.command',
    kind: 'command',
    description:
      'program that a controller starts for alerts, without a shell; they are its stdin, as JSON',
  },
  {
    key: 'log.level',
    kind: { oneOf: ['debug', 'info', 'warn', 'error'] },
    default: 'info',
    description: 'how much is logged',
  },
] as const satisfies readonly Written[];

export type SettingKey = (typeof all)[number]['key'];

export const settings: readonly (Setting & { readonly key: SettingKey })[] = all.map((setting) => ({
  flag: null,
  variable: `MUSTER_${setting.key.toUpperCase().replaceAll('.', '_')}`,
  default: null,
  ...setting,
}));
