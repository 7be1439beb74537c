/** The daemon's instructions for the tunnels of served shares. See src/apps/shares/README.md. */
import { exportRefusal, userRefusal } from '../../../domain/nodes/served-shares.ts';
import { hostPathOf, type MountRequest, type Shares } from '../../../domain/nodes/shares.ts';

/** Permits one tunnel to one SFTP server. */
export interface ShareExport {
  readonly kind: 'share_export';
  /** See `shareSocketPath`. */
  readonly socket: string;
  readonly ticket: string;
  /** The only node that may present the ticket. */
  readonly nodeId: string;
  /** `TASK/ATTEMPT`. */
  readonly attempt: string;
  readonly account: string;
  readonly mount: MountRequest;
  /** The host path of the mount's source, before and after symbolic links are resolved. */
  readonly path: string;
  readonly realPath: string;
}

/** Closes the exports that a part of this message does not cover. */
export interface ShareAccess {
  readonly kind: 'share_access';
  readonly shares?: Shares;
  readonly attempts?: readonly string[];
}

/** Connects sshfs to the export of another node. */
export interface ShareMount extends Pick<ShareExport, 'socket' | 'ticket' | 'nodeId'> {
  readonly kind: 'share_mount';
  readonly gateway: string;
}

export type ShareInstruction = ShareExport | ShareAccess | ShareMount;

export function isRevoked(
  { attempt, account, mount, path, realPath }: ShareExport,
  { shares, attempts }: ShareAccess,
): boolean {
  if (attempts?.includes(attempt) === false) return true;
  if (shares === undefined) return false;
  const refusal = exportRefusal(shares, mount, account) ?? userRefusal(shares, realPath, account);
  return refusal !== null || hostPathOf(shares, mount.source) !== path;
}
