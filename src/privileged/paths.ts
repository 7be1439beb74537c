/** Locations of the privileged process's files in the data directory. */
import { join } from 'node:path';

/** Only root can create entries here, so no other user can replace a socket. */
export function runDirectory(home: string): string {
  return join(home, 'run');
}

/** The socket for the daemon. Its name is no longer than `muster.sock`, whose length is validated. */
export function privilegedSocketPath(home: string): string {
  return join(runDirectory(home), 'daemon');
}
