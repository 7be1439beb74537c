/** The interface through which a daemon replaces its own executable. */
import type { Readable } from 'node:stream';
import type { Platform } from '../../lib/executable.ts';

export interface Upgrader {
  /** Returns why this node cannot be upgraded remotely, or null. */
  obstacle(): Promise<string | null>;
  /** Null unless this is the single executable. */
  platform(): Promise<Platform | null>;
  /** Returns the SHA-256 of the running executable. */
  runningHash(): Promise<string>;
  /** Verifies and installs an executable, as `muster upgrade` does. Changes nothing if it rejects. */
  install(executable: Readable): Promise<void>;
  /** Stops the daemon, and then runs the installed executable in the same process. */
  restart(): void;
}
