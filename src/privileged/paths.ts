/** Locations of the privileged process's files in the data directory. */
import { join } from 'node:path';

/**
 * The directory for root's sockets and records. Only root can create entries there, so no other
 * user can replace a socket.
 */
export function runDirectory(home: string): string {
  return join(home, 'run');
}

/**
 * The socket to which the daemon connects. The path is no longer than that of `muster.sock`, which
 * has been checked against the length limit for Unix socket paths.
 */
export function privilegedSocketPath(home: string): string {
  return join(runDirectory(home), 'daemon');
}

/** The socket through which the daemon passes other sockets; see socket-handover.ts. */
export function handoverSocketPath(home: string): string {
  return join(runDirectory(home), 'files');
}

/** Has the `ProcessIdentity` of the shell that restarts the privileged process. Only root can write it. */
export function supervisorRecordPath(home: string): string {
  return join(runDirectory(home), 'supervisor.json');
}
