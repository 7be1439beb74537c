/** Describes the machine's capabilities as the exec driver detected them. */

import type { Limitation } from '../../../domain/runtimes/limitation.ts';
import type { Cgroups } from '../../../lib/linux/cgroups.ts';
import type { ImageStore } from '../../images/image-store.ts';
import type { LoginHost } from '../../runtimes/bubblewrap/login.ts';
import type { SystemView } from '../../runtimes/bubblewrap/system-view.ts';
import type { CpuPins } from '../launch/cpu-pins.ts';
import type { UidRanges } from './uid-range.ts';

export interface SandboxHost {
  readonly bwrap: string;
  readonly system: SystemView;
  /**
   * Brings a sandbox's /etc up to date, so that new software needs no restart of the node.
   * @param hidesLocalEtc See `Launch.hidesLocalEtc`.
   */
  refreshView(hidesLocalEtc: boolean): {
    readonly system: SystemView;
    readonly packageDirectories: readonly string[];
  };
  readonly login: LoginHost;
  /** The path of the seccomp filter, as runners see it. */
  readonly seccompFile: string;
  /** resolv.conf for attempts with their own network and outbound access, as runners see it. */
  readonly resolverFile: string;
  /** resolv.conf for the members of a project network, as runners see it. */
  readonly projectResolverFile: string;
  readonly hiddenDirectories: readonly string[];
  /**
   * Whether runners can stay in an empty network namespace. Otherwise each sandbox creates one,
   * which is slower.
   */
  readonly hasEmptyNetworks: boolean;
  /**
   * A command prefix that runs a shell script in a new user namespace with its own process count,
   * so that RLIMIT_NPROC limits only the sandbox. Undefined if attempts have their own uids or the
   * host does not support it.
   */
  readonly processCountWrapper: readonly string[] | undefined;
  /** Whether bwrap can limit the size of a tmpfs. */
  readonly supportsTmpfsSize: boolean;
}

/** The host's facilities as the driver uses them. The self-test determines which of them work. */
export interface ExecHost {
  readonly attemptsDirectory: string;
  /** The attempts directory as runners see it. */
  readonly visibleDirectory: string;
  /**
   * A command prefix that mounts the attempts directory at `visibleDirectory`. Empty if all users
   * can already access the attempts directory.
   */
  readonly mountAttemptsPrefix: readonly string[];
  /** Undefined if attempts run as the daemon's user. */
  readonly uids: UidRanges | undefined;
  readonly bootId: string;
  readonly programs: Programs;
  /** Returns the command that starts a runner, under its own uid if it has one. */
  runnerCommand(uid: number | undefined): readonly [string, ...string[]];
  /** Whether ranks get the rules of rank-firewall.ts. */
  readonly hasRankFirewall: boolean;
  readonly cgroups: Cgroups | undefined;
  readonly cpuPins: CpuPins;
  readonly images: ImageStore;
  readonly sandbox: SandboxHost | undefined;
  /** What a command with `Launch.confinement` can read, and the exceptions inside those directories. */
  readonly confinement: {
    readonly systemDirectories: readonly string[];
    readonly hiddenDirectories: readonly string[];
  };
  /** Undefined if images run in the sandbox and not as OCI containers. */
  readonly oci: OciPrograms | undefined;
  readonly limitations: readonly Limitation[];
}

export const programNames = [
  'sh',
  'env',
  'mkfifo',
  'mknod',
  'mount',
  'setsid',
  'setpriv',
  'unshare',
  'bwrap',
  'nsenter',
  'du',
  'taskset',
  'slirp4netns',
  'ip',
  'runc',
  'prlimit',
  'script',
  'tini-static',
  'catatonit',
  'docker-init',
  'nft',
  'sleep',
  'busybox',
  'qemu-system-x86_64',
] as const;

/** Paths of the programs that the driver uses. Undefined for those that are not installed. */
export type Programs = Readonly<Record<(typeof programNames)[number], string | undefined>>;

/** The programs that every OCI container needs. */
export type OciPrograms = Readonly<
  Record<'runc' | 'sh' | 'nsenter' | 'unshare' | 'setpriv' | 'setsid' | 'mkfifo', string>
>;
