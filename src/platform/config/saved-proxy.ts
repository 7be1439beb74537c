/** Stores the HTTP proxy of the shell that installs a node, for the starts that have no shell. */
import { lstat, mkdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type ProxySettings, proxySettingsOf, proxyVariables } from '../../lib/proxy-variables.ts';
import { writePrivateFile } from '../../lib/system/private-files.ts';

const pathOf = (home: string) => join(home, 'proxy.env');

/** Ignores a file of another user, because root must not trust one that the daemon has created. */
export async function readSavedProxy(home: string): Promise<ProxySettings | undefined> {
  const found = await lstat(pathOf(home)).catch(() => undefined);
  if (!found?.isFile() || found.uid !== (process.getuid?.() ?? found.uid)) return undefined;
  const lines = (await readFile(pathOf(home), 'utf8')).matchAll(/^(\w+)=(.*)$/gm);
  return proxySettingsOf(Object.fromEntries(lines.map(([, name = '', value]) => [name, value])));
}

export async function saveProxy(home: string, settings: ProxySettings): Promise<void> {
  await mkdir(home, { recursive: true, mode: 0o700 });
  const lines = Object.entries(settings).map(([name, value]) => `${name}=${value}\n`);
  await writePrivateFile(pathOf(home), lines.join(''));
}

/** Adds the saved proxy to an environment that has none. */
export async function applySavedProxy(home: string, env: NodeJS.ProcessEnv): Promise<void> {
  if (!proxySettingsOf(env)) Object.assign(env, proxyVariables(await readSavedProxy(home)));
}
