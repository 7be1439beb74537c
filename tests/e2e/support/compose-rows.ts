/**
 * The tables of the differential suite: what can be observed of a project under Docker Compose.
 *
 * compose-behaviour-docker.test.ts checks every value against the real Docker Compose. Muster must give the
 * same values, apart from tools/docs/compose-differences.ts. To compare something else, add a row.
 */

/** Maps the name of an observation to a shell script and its output under Docker, on one line. */
type Probes = Readonly<Record<string, readonly [script: string, docker: string]>>;

export interface ServiceRow {
  readonly keys: { readonly volumes?: readonly unknown[]; readonly [key: string]: unknown };
  /** Run in order by the container's command. Then `storage` serves its name on port 8000. */
  readonly inside: Probes;
  /** Run in the project directory on the machine, after all probes inside. */
  readonly outside?: Probes;
}

/** Creates the files of the project directory. */
export const setup = `mkdir -m 700 private; mkdir conf disk; ln -s disk linked
echo row >private/table; ln -s table private/link; touch -d @1000 private/table; chown -hR 999:998 private
echo one >app.db; echo token >token; chmod 600 app.db token; echo B=file >app.env; chown 1000:1000 .
echo 'services: {base: {environment: [C=base]}}' >base.yaml`;

export const topLevel = {
  volumes: { filled: {}, bare: {} },
  networks: {
    back: { internal: true },
    default: { ipam: { config: [{ subnet: '172.29.7.0/24' }] } },
  },
  secrets: { token: { file: 'token' } },
  configs: { inline: { content: 'inline' }, copied: { file: 'token' } },
};

const succeeds = (script: string) =>
  `exec 2>/dev/null; (${script}) >/dev/null && echo yes || echo no`;
const status = (field: string) => `awk '/^${field}:/ { print $2 }' /proc/self/status`;
const cgroup = (v2: string, v1: string) => `cd /sys/fs/cgroup; cat ${v2} ${v1} 2>/dev/null`;
const sizeOf = (path: string) => `df -k ${path} | awk 'END { print $2 }'`;
/** An ELF file for 32-bit x86 in Base64: `mov eax, 1; mov ebx, 32; int 0x80`, which exits with status 32. */
const program32Bit =
  'f0VMRgEBAQAAAAAAAAAAAAIAAwABAAAAVIAECDQAAAAAAAAAAAAAADQAIAABAAAAAAAAAAEAAAAAAAAAAIAECACABAhgAAAAYAAAAAUAAAAAEAAAuAEAAAC7IAAAAM2A';

export const services: Readonly<Record<string, ServiceRow>> = {
  storage: {
    keys: {
      volumes: [
        ...['./private:/private:ro', './conf:/conf', './app.db:/conf/app.db', './new/deep:/new'],
        ...['./absent:/absent:ro', './linked:/linked', 'filled:/filled:rwz', 'bare:/bare:nocopy'],
      ],
      secrets: ['token'],
      configs: ['inline', 'copied'],
      healthcheck: { test: 'wget -qO- 127.0.0.1:8000', interval: '1s', retries: 100 },
      networks: { default: { aliases: ['alias'], ipv4_address: '172.29.7.99' } },
      container_name: 'fixed',
      ports: ['8080:8000'],
    },
    inside: {
      'the subnet of a fixed address': [
        `ip -o -4 address show eth0 | awk '{ print $4 }'`,
        '172.29.7.99/24',
      ],
      'private files': ['cd /private; stat -c "%u:%g %Y" table; cat link', '999:998 1000 row'],
      'writing to a read-only bind': [succeeds('touch /private/new'), 'no'],
      'a mounted file': [
        'cd /conf; echo two >>app.db; chown 33:34 app.db; stat -c %a app.db',
        '600',
      ],
      'owner of a created source': ['stat -c "%u:%g %a" /new', '0:0 755'],
      'a missing read-only source': ['stat -c %F /absent', 'directory'],
      'special files in a bind': [succeeds('cd /linked; touch a && ln a b && mkfifo c'), 'yes'],
      'a setgid directory in a bind': [succeeds('mkdir /new/a && chmod 2775 /new/a'), 'yes'],
      'image files in new volumes': ['find /filled /bare -type f', '/filled/file'],
      'secrets and configs': ['cat /run/secrets/token /copied /inline', 'token token inline'],
      'modes of a secret and a config': ['stat -c %a /run/secrets/token /copied', '600 600'],
    },
    outside: {
      'a mounted file on the host': ['stat -c %u:%g app.db; cat app.db', '33:34 one two'],
      'new files on the host': ['stat -c "%u %a %h" disk/a', '0 644 2'],
      'a published port': ['curl -s --retry 20 --retry-all-errors 127.0.0.1:8080', 'storage'],
    },
  },
  defaults: {
    keys: {
      platform: '',
      depends_on: { storage: { condition: 'service_healthy' } },
      links: ['storage:linked'],
      volumes_from: ['storage'],
    },
    inside: {
      'default process': ['id -u; id -g; pwd; umask; echo $$ $HOME', '0 0 / 0022 1 /'],
      'default capabilities': [status('CapEff'), '00000000a80425fb'],
      'default no_new_privs': [status('NoNewPrivs'), '0'],
      'default shared memory': [sizeOf('/dev/shm'), '65536'],
      'files that Docker adds': ['ls /.dockerenv; readlink /etc/mtab', '/.dockerenv /proc/mounts'],
      'reading the state of the clock': [succeeds('adjtimex'), 'yes'],
      ...(process.arch === 'x64' && {
        'a 32-bit program': [
          `echo ${program32Bit} | base64 -d >/old; chmod +x /old; /old; echo $?`,
          '32',
        ],
      }),
      'mounting a file system': [succeeds('mount -t tmpfs a /bare'), 'no'],
      'names of another service': [
        'for name in storage alias fixed linked; do wget -qO- $name:8000; done',
        'storage storage storage storage',
      ],
      'a fixed address': ['wget -qO- 172.29.7.99:8000', 'storage'],
      ping: [succeeds('ping -c 1 -W 5 storage'), 'yes'],
      volumes_from: ['cat /conf/app.db; ls /filled', 'one two file'],
    },
  },
  restricted: {
    keys: {
      user: '33:34',
      group_add: ['77'],
      working_dir: '/etc',
      hostname: 'box',
      environment: { A: 'a $$b', SERVERS: '8.8.8.8\n1.1.1.1' },
      env_file: 'app.env',
      init: true,
      read_only: true,
      cap_drop: ['ALL'],
      cap_add: ['CHOWN'],
      security_opt: ['no-new-privileges:true'],
      tmpfs: ['/scratch:size=1m'],
      shm_size: '2m',
      mem_limit: '64m',
      pids_limit: 99,
      cpus: 0.5,
      ulimits: { nofile: { soft: 100, hard: 200 } },
      sysctls: { 'net.core.somaxconn': 77 },
      extra_hosts: ['extra:192.0.2.7'],
      dns_search: ['example.org'],
      dns_opt: ['attempts:1'],
      networks: ['back'],
      depends_on: { storage: { condition: 'service_healthy' } },
    },
    inside: {
      'user and group_add': ['id -u; id -G', '33 34 77'],
      'working_dir and hostname': ['pwd; hostname', '/etc box'],
      'environment and env_file': ['echo "$A $B"', 'a $b file'],
      'a variable with two lines': ['echo "$SERVERS" | grep -n .', '1:8.8.8.8 2:1.1.1.1'],
      init: ['echo $PPID', '1'],
      read_only: ['touch /new', 'touch: /new: Read-only file system'],
      'cap_drop and cap_add': [status('CapBnd'), '0000000000000001'],
      security_opt: [status('NoNewPrivs'), '1'],
      tmpfs: [`${sizeOf('/scratch')}; stat -c %a /scratch`, '1024 1777'],
      shm_size: [sizeOf('/dev/shm'), '2048'],
      mem_limit: [cgroup('memory.max', 'memory/memory.limit_in_bytes'), '67108864'],
      pids_limit: [cgroup('pids.max', 'pids/pids.max'), '99'],
      cpus: [cgroup('cpu.max', 'cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us'), '50000 100000'],
      ulimits: ['ulimit -Sn; ulimit -Hn', '100 200'],
      sysctls: ['cat /proc/sys/net/core/somaxconn', '77'],
      extra_hosts: ['grep extra /etc/hosts', '192.0.2.7 extra'],
      'dns_search and dns_opt': [
        'grep -oE "example.org|attempts:1" /etc/resolv.conf',
        'example.org attempts:1',
      ],
      'a service in another network': [succeeds('timeout 1 wget -O- storage:8000'), 'no'],
    },
  },
  derived: {
    keys: {
      extends: { file: 'base.yaml', service: 'base' },
      entrypoint: ['env', 'D=entrypoint'],
      cpu_quota: 25_000,
      cpu_period: 50_000,
      mem_limit: '96m',
      mem_reservation: '32m',
      dns: ['192.0.2.53'],
      expose: [9000],
      pull_policy: 'always',
      sysctls: { 'net.core.somaxconn': 78 },
      depends_on: { storage: { condition: 'service_healthy' } },
    },
    inside: {
      'extends and entrypoint': ['echo $C $D', 'base entrypoint'],
      cpu_quota: [
        `echo $(${cgroup('cpu.max', 'cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us')}) | awk '{ print $1 / $2 }'`,
        '0.5',
      ],
      'the limit beside mem_reservation': [
        cgroup('memory.max', 'memory/memory.limit_in_bytes'),
        '100663296',
      ],
      'names of services with dns': [
        'grep ^nameserver /etc/resolv.conf; wget -qO- storage:8000',
        'nameserver 127.0.0.11 storage',
      ],
      'ping beside a net.core sysctl': [succeeds('ping -c 1 -W 5 storage'), 'yes'],
      'image files in the directory work': ['ls /work', 'file'],
    },
    outside: { expose: ['curl -s 127.0.0.1:9000; echo $?', '7'] },
  },
  sidecar: {
    keys: {
      network_mode: 'service:storage',
      depends_on: { storage: { condition: 'service_healthy' } },
      deploy: { resources: { limits: { memory: '80m' } } },
    },
    inside: {
      'network_mode: service': ['wget -qO- 127.0.0.1:8000', 'storage'],
      'ping in the network of another service': [succeeds('ping -c 1 -W 5 127.0.0.1'), 'yes'],
      deploy: [cgroup('memory.max', 'memory/memory.limit_in_bytes'), '83886080'],
    },
  },
  optional: {
    keys: { profiles: ['extra'] },
    inside: {},
    outside: { profiles: [succeeds('ls out/optional'), 'no'] },
  },
  unscaled: {
    keys: { scale: 0 },
    inside: {},
    outside: { scale: [succeeds('ls out/unscaled'), 'no'] },
  },
};

/** A project that needs `--allow`. */
export const privilegedServices: Readonly<Record<string, ServiceRow>> = {
  privileged: {
    keys: { privileged: true, network_mode: 'host' },
    inside: {
      privileged: [succeeds('mount -t tmpfs a /bare'), 'yes'],
      'network_mode: host': [succeeds('wget -O- 127.0.0.1:5000/v2/'), 'yes'],
    },
  },
  host: {
    keys: { pid: 'host', ipc: 'host', devices: ['/dev/zero:/dev/extra'], cap_add: ['NET_ADMIN'] },
    inside: {
      pid: [succeeds('pidof python3'), 'yes'],
      'a privileged capability': [succeeds('ip address add 192.0.2.9 dev lo'), 'yes'],
      devices: ['head -c 3 /dev/extra | wc -c; readlink /proc/self/ns/ipc >/out/namespace', '3'],
    },
    outside: { ipc: [succeeds('readlink /proc/self/ns/ipc | cmp - out/namespace'), 'yes'] },
  },
  // gluetun admits only the subnets of its on-link routes, and Pi-hole only those of its interfaces.
  guarded: {
    keys: { networks: ['back'], cap_add: ['NET_ADMIN'] },
    inside: {
      'servers for the local subnet': [
        succeeds(`subnets=$(ip route | awk '!/via/ { printf "%s,", $1 }')
          /usr/sbin/nft "add table ip vpn; add chain ip vpn in { type filter hook input priority 0; }
            add rule ip vpn in tcp dport 8080 ip saddr != { $subnets } drop" && httpd -p 8080 -h /etc &&
          /usr/sbin/dnsmasq --local-service --no-resolv --user=root --pid-file --address=/pi.hole/192.0.2.1`),
        'yes',
      ],
    },
  },
  neighbour: {
    keys: { networks: ['back'], depends_on: ['guarded'] },
    inside: {
      'a firewall for on-link routes': [
        succeeds(
          'until [ -e /out/guarded.done ]; do sleep 0.1; done; timeout 20 wget -O- guarded:8080/passwd',
        ),
        'yes',
      ],
      'dnsmasq with local-service': [
        'nslookup -type=a pi.hole guarded | grep -o 192.0.2.1',
        '192.0.2.1',
      ],
    },
  },
};

/** Settings that must not affect each other, with a probe and its output with and without the setting. */
const settings: readonly (readonly [
  ServiceRow['keys'],
  script: string,
  on: string,
  off: string,
])[] = [
  [{ user: '33' }, 'id -u', '33', '0'],
  [{ read_only: true }, succeeds('grep " / [a-z.-]* ro," /proc/mounts'), 'yes', 'no'],
  [{ init: true }, 'echo $PPID', '1', '0'],
  [{ tty: true }, 'echo ${TERM:-none}', 'xterm', 'none'],
  [{ cap_drop: ['ALL'] }, succeeds('grep "^CapBnd:.0*$" /proc/self/status'), 'yes', 'no'],
  [{ security_opt: ['no-new-privileges'] }, status('NoNewPrivs'), '1', '0'],
  [{ network_mode: 'none' }, succeeds('grep eth0 /proc/net/dev'), 'no', 'yes'],
  [{ secrets: ['token'] }, succeeds('ls /run/secrets/token'), 'yes', 'no'],
  [{ working_dir: '/created' }, 'pwd', '/created', '/'],
  [
    { volumes: ['filled:/filled'] },
    succeeds('grep /filled /proc/mounts && cat /filled/file'),
    'yes',
    'no',
  ],
];

/**
 * Every two settings occur together, and each without the other: a setting is on in three of five services,
 * and no two settings have the same three.
 */
const subsets = Array.from({ length: 32 }, (_, bits) => bits.toString(2).padStart(5, '0')).filter(
  (bits) => bits.replaceAll('0', '') === '111',
);

export const combinations: Readonly<Record<string, ServiceRow>> = Object.fromEntries(
  [0, 1, 2, 3, 4].map((row) => {
    const chosen = settings.filter((_, at) => subsets[at]?.[row] === '1');
    const keys = Object.fromEntries(chosen.flatMap(([own]) => Object.entries(own)));
    const probes = settings.map((setting) => {
      const [own, script, on, off] = setting;
      return [
        `${Object.keys(own).join()} with ${Object.keys(keys).join()}`,
        [script, chosen.includes(setting) ? on : off],
      ] as const;
    });
    return [`mix${row}`, { keys, inside: Object.fromEntries(probes) }];
  }),
);

/** The supported keys that cannot have a row, and why. */
export const keysWithoutRow = {
  build: 'needs an engine; see compose-applications.test.ts',
  gpus: 'needs a GPU',
  'x-muster': 'Docker ignores it',
};

/** Commands for `exec` in the service `defaults`, and a pattern for their exit status. */
export const execs: Readonly<Record<string, readonly [readonly string[], RegExp]>> = {
  // The status depends on the version of Docker.
  'exec of a missing command': [['absent'], /^12[67]$/],
  'exec of a file that is not executable': [['/etc/passwd'], /^126$/],
  'exec of a command that fails': [['sh', '-c', 'exit 255'], /^255$/],
};

/** The keys of the service to which the events happen. */
export const lifeKeys = {
  restart: 'unless-stopped',
  stop_signal: 'SIGUSR1',
  stop_grace_period: '3s',
};

/** Arguments of `run` for the project above, which gets `input` on stdin, and the exit code and output. */
export const oneOffs: Readonly<Record<string, readonly [readonly string[], string]>> = {
  'a one-off container': [
    [
      '-e',
      'A=b=c',
      '--user',
      '33',
      'defaults',
      '--',
      'sh',
      '-c',
      'cat - /filled/file; id -u; echo $A; wget -qO- storage:8000; exit 3',
    ],
    '3 input 33 b=c storage',
  ],
  'a one-off command with flags of its own': [
    ['defaults', 'echo', 'a', '-e', 'b', '--user', '33', '-q'],
    '0 a -e b --user 33 -q',
  ],
  'a one-off container with another entrypoint': [
    ['--entrypoint', 'ls', 'defaults', '/filled'],
    '0 file',
  ],
};

/** Each kind of storage, with a file in it. The suite combines every kind with every event. */
export const storage = {
  'bound directory': { file: '/bound/mark', mount: './bound:/bound' },
  'bound file': { file: '/app.db', mount: './app.db:/app.db' },
  'named volume': { file: '/named/mark', mount: 'named:/named' },
  'anonymous volume': { file: '/anonymous/mark', mount: '/anonymous' },
  'image volume': { file: '/state/mark', mount: [] },
  tmpfs: { file: '/scratch/mark', mount: { type: 'tmpfs', target: '/scratch' } },
  'container files': { file: '/etc/mark', mount: [] },
} as const;

export type Command = 'up' | 'recreate' | 'pull' | 'restart' | 'stop' | 'start' | 'down' | 'purge';

interface EventRow {
  /** Each event starts the container exactly once. */
  readonly steps: readonly (Command | 'crash' | 'hang' | 'reboot' | 'edit' | 'push')[];
  readonly loses: readonly (keyof typeof storage)[];
  /** The version of the image, and whether the last container received its `stop_signal`. */
  readonly process: string;
}

const ofContainer = ['tmpfs', 'container files'] as const;
const unnamed = [...ofContainer, 'anonymous volume', 'image volume'] as const;

/** The events happen in this order. */
export const events: Readonly<Record<string, EventRow>> = {
  'a restart': { steps: ['up', 'restart'], loses: ['tmpfs'], process: 'old signalled' },
  'a stop': { steps: ['stop', 'start'], loses: ['tmpfs'], process: 'old signalled' },
  'a crash': { steps: ['crash'], loses: ['tmpfs'], process: 'old' },
  'a stop that times out': { steps: ['hang', 'stop', 'up'], loses: ['tmpfs'], process: 'old' },
  'a re-creation': { steps: ['recreate'], loses: ofContainer, process: 'old signalled' },
  'an update': { steps: ['push', 'edit', 'up'], loses: ofContainer, process: 'old signalled' },
  'a pull': { steps: ['pull'], loses: ofContainer, process: 'new signalled' },
  'a removal': { steps: ['down', 'up'], loses: unnamed, process: 'new signalled' },
  'a removal with volumes': {
    steps: ['purge', 'up'],
    loses: [...unnamed, 'named volume'],
    process: 'new signalled',
  },
  'a reboot': { steps: ['reboot'], loses: ['tmpfs'], process: 'new' },
};
