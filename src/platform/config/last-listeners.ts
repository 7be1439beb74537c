/**
 * Records the addresses and ports of a node's last start. `muster down` needs a daemon to stop the workloads
 * that have outlived one, and that daemon must not listen anywhere else.
 */
import { constants, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Config } from './model/config.ts';
import { settings } from './model/settings.ts';

const pathIn = (home: string) => join(home, 'listeners.json');

const networkSettings = settings.filter(
  ({ key, flag }) => flag !== null && /^(bind|advertise|reach|ports\..*)$/.test(key),
);

/** Never rejects, because a node must start on a full disk. */
export async function saveListeners(home: string, config: Config): Promise<void> {
  const given = networkSettings.filter(({ key }) => config[key].origin !== 'default');
  const values = Object.fromEntries(given.map(({ key }) => [key, config[key].text]));
  await writeFile(pathIn(home), JSON.stringify(values), { mode: 0o600 }).catch(() => {});
}

/** Returns the recorded settings as arguments for a daemon, or none if there is no valid record. */
export async function lastListenerArguments(home: string): Promise<readonly string[]> {
  // Root reads what the unprivileged daemon has written, so it follows no link and takes no other setting.
  const flag = constants.O_NOFOLLOW | constants.O_NONBLOCK;
  const values = await readFile(pathIn(home), { encoding: 'utf8', flag })
    // The type of each value is checked below.
    .then((text) => JSON.parse(text) as Readonly<Record<string, unknown>> | null)
    .catch(() => undefined);
  return networkSettings.flatMap((setting) => {
    const value = values?.[setting.key];
    return typeof value === 'string' ? `${setting.flag}=${value}` : [];
  });
}
