/** Locations and names that the privileged process, the daemon and the gateway have in common. */

export const stagesDirectory = '/run/muster-mounts';

export const exportIdPattern = '^[0-9a-f]{32}$';

/** Replaces the node id and the gateway address when a node mounts its own export. */
export const localNode = 'local';

/** The socket in the node's `run` directory on which its gateway accepts relays. */
export const relaySocketName = 'shares';

/** The first line that a relay receives from the serving gateway. NFS traffic follows `open`. */
export const exportStatus = { open: 'open\n', revoked: 'revoked\n' } as const;

/** The kernel's overflow id, as which NFS clients see the owner and group of every file but root's. */
export const nfsOwnerId = 65_534;

/** How long the server keeps the locks and delegations of a silent client. */
export const nfsLeaseMs = 180_000;

/** The exit status of the share helper after a failed write: EX_IOERR from sysexits.h. */
export const writeErrorStatus = 74;
