/** Explains an unexpected error of a command whose version differs from that of the cluster. */
import { setTimeout as after } from 'node:timers/promises';
import { version } from '../lib/version.ts';
import type { Cli } from './cli.ts';

/** The error report waits this long for the controller's version. */
const timeoutMs = 2000;

/** Returns undefined if the versions are equal, or the controller does not respond. Never rejects. */
export async function versionSkewHint(cli: Cli): Promise<string | undefined> {
  const running = await Promise.race([
    cli.request('GET /status').then(({ node }) => node.version),
    after(timeoutMs, version, { ref: false }),
  ]).catch(() => version);
  if (running === version) return undefined;
  return `this command is Muster ${version}, but the controller runs ${running}; restart or upgrade the older one`;
}
