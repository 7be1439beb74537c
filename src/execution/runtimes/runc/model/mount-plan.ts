/** The mounts that root prepares for a container, in a mount namespace of its own. */

/** A tmpfs that holds the container's OCI bundle, runc's state and the prepared mounts. */
export const bundleDirectory = '/run/muster-container';

/**
 * A second mount of the container's root, without the mounts that runc makes in `rootfs`. runc follows
 * links in a source on the host, and a volume or /proc in `rootfs` can contain any link.
 */
export const plainRootDirectory = `${bundleDirectory}/plain-rootfs`;

/** A host file or directory, and where it is attached in the bundle. */
export interface PlannedBind {
  /** A trusted directory. Symbolic links in it are followed. */
  readonly base: string;
  /** A path relative to `base`, in which no symbolic link is followed. */
  readonly path: string;
  /** The name in `bundleDirectory`. */
  readonly name: string;
  /** Whether the ids on disk are shown as the same ids in the container's user namespace. */
  readonly isMapped: boolean;
  readonly isReadOnly: boolean;
}

export interface MountPlan {
  /** The host id of root in the container. */
  readonly rootId: number;
  /** The path of the container's user namespace. Absent if the container uses the host's namespace. */
  readonly userNamespace?: string;
  /** Whether similar containers follow, so that the mount helper should wait for them. */
  readonly isInSeries?: boolean;
  readonly binds: readonly PlannedBind[];
  /**
   * Mounts `rootfs`, an overlay of the bind named `image` and the directories `upper` and `work` in
   * the bind named `layer` or else `attempt`, and the sysfs of the current network namespace at `sys`.
   */
  readonly hasRoot: boolean;
  /** Whether files in `attempt` outlive the container, so that `fsync` must work. */
  readonly isDurable?: boolean;
  /** Files to write in the bundle, by name. */
  readonly files: Readonly<Record<string, string>>;
  /** Host devices. A copy of each that every user can open is created as `devices/INDEX`. */
  readonly devices?: readonly string[];
  /** Kernel parameters of the current network namespace. */
  readonly sysctls: Readonly<Record<string, string>>;
}

/** A plan, and a process in the mount and network namespaces in which to carry it out. */
export interface MountOrder {
  readonly pid: number;
  readonly plan: MountPlan;
}
