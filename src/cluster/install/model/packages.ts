/** The helper programs that `muster setup` installs, and their packages on each distribution. */

interface PackageManager {
  readonly program: string;
  /** The arguments that install packages without a prompt, and without removing others. */
  readonly install: readonly string[];
  /** The arguments that update the package index, if `install` does not. */
  readonly refresh?: readonly string[];
  /** The packages whose names differ from Debian's, by program. */
  readonly packages: Readonly<Record<string, string>>;
}

export const aptInstall = [
  'install',
  '-qy',
  '--no-remove',
  '--no-install-recommends',
  '-oDPkg::Lock::Timeout=120',
];

export const packageManagers: readonly PackageManager[] = [
  {
    program: 'apt-get',
    install: aptInstall,
    refresh: ['update', '-q'],
    packages: {},
  },
  {
    program: 'dnf',
    install: ['install', '-y'],
    packages: {
      ip: 'iproute',
      pip3: 'python3-pip',
      'tini-static': 'catatonit',
    },
  },
  // Arch Linux does not support updating the index without upgrading the whole system.
  {
    program: 'pacman',
    install: ['-S', '--needed', '--noconfirm'],
    packages: { pip3: 'python-pip', 'tini-static': 'catatonit' },
  },
  {
    program: 'apk',
    install: ['add', '--no-cache'],
    packages: { pip3: 'py3-pip', setpriv: 'setpriv', 'tini-static': 'tini-static' },
  },
  {
    program: 'zypper',
    install: ['--non-interactive', 'install'],
    packages: { pip3: 'python3-pip', 'tini-static': 'catatonit' },
  },
];

/** Each Debian package, followed by the programs of which one is needed. */
const helpers = [
  ['bubblewrap', 'bwrap'],
  ['iproute2', 'ip'],
  ['keepalived', 'keepalived'],
  ['nftables', 'nft'],
  // For setup commands that build a virtual environment.
  ['python3-venv', 'pip3', 'uv'],
  ['rclone', 'rclone'],
  ['restic', 'restic'],
  ['rsync', 'rsync'],
  ['runc', 'runc'],
  ['slirp4netns', 'slirp4netns'],
  ['tar', 'tar'],
  ['tini', 'tini-static', 'catatonit', 'docker-init'],
  ['util-linux', 'setpriv'],
  ['util-linux', 'unshare'],
] as const;

export function missingPackages(
  manager: PackageManager | undefined,
  isInstalled: (program: string) => boolean,
): readonly string[] {
  const missing = helpers.filter(([, ...programs]) => !programs.some(isInstalled));
  return [...new Set(missing.map(([name, program]) => manager?.packages[program] ?? name))];
}

/** A NixOS module that does the work of `muster setup`. It opens the ports only on the given interfaces. */
export function nixosModule(interfaces: readonly string[], ports: readonly string[]): string {
  const names: Readonly<Record<string, string>> = {
    'python3-venv': 'uv',
    tar: 'gnutar',
    tini: 'catatonit',
  };
  const packages = new Set(helpers.map(([name]) => names[name] ?? name));
  const numbers = (protocol: string) =>
    ports.filter((it) => it.endsWith(protocol)).map((it) => Number.parseInt(it, 10));
  const rules = interfaces.flatMap((name) =>
    ['tcp', 'udp'].map(
      (protocol) =>
        `  networking.firewall.interfaces."${name}".allowed${protocol.toUpperCase()}Ports = [ ${numbers(protocol).join(' ')} ];\n`,
    ),
  );
  return `{ pkgs, ... }: {
  programs.nix-ld.enable = true;
  environment.pathsToLink = [ "/libexec" ];
  environment.systemPackages = with pkgs; [ ${[...packages].join(' ')} ];
${rules.join('')}  systemd.units."muster.service" = {
    text = builtins.readFile ./muster.service;
    wantedBy = [ "multi-user.target" ];
  };
}
`;
}
