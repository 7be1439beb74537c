/** The description of one row of the machine matrix. */
import type { Distribution } from './debian.ts';
import type { Outcome } from './outcome.ts';

/** The steps of the scenario in order, with their headings in the documentation. */
export const steps = [
  ['install', 'Install'],
  ['task', 'Task'],
  ['image', 'Image'],
  ['auth', '`--auth`'],
  ['compose', 'Compose'],
  ['backup', 'Controller backup'],
  ['volumeBackup', 'Volume backup'],
  ['reboot', 'Reboot'],
  ['upgrade', 'Upgrade'],
  ['uninstall', 'Uninstall'],
] as const;

export type Step = (typeof steps)[number][0];

/** The optional packages that the documentation names for the features in the scenario. */
export const helperPackages = [
  'bubblewrap',
  'iproute2',
  'nftables',
  'python3-venv',
  'rclone',
  'restic',
  'rsync',
  'runc',
  'slirp4netns',
  'tini',
];

export interface MachineKind {
  readonly title: string;
  /** What the test really runs, for the documentation. */
  readonly description: string;
  /** The real machine that this one stands in for. */
  readonly imitates?: string;
  readonly host: 'container' | 'unprivileged container' | 'vm';
  readonly distribution: Distribution;
  readonly packages: readonly string[];
  /** A script that runs as root in the file system before the first boot. */
  readonly customise?: string;
  readonly installation: 'executable' | 'package' | 'user';
  /** The engine that must run the images. */
  readonly engine?: 'docker' | 'podman';
  /** Whether the ordinary user has a cluster, which `muster setup` must adopt. */
  readonly hasQuickStart?: boolean;
  /** The scripts with which the owner enables a firewall, and lists its rules. */
  readonly firewall?: { readonly enable: string; readonly list: string };
  /** Steps that must work, but have not been run since their last fault was fixed. */
  readonly unobserved?: readonly Step[];
  /** A step that is not listed must work. */
  readonly outcomes: Readonly<Partial<Record<Step, Outcome>>>;
}
