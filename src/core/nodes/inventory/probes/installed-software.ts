/** Detects when the programs that tasks without an image use were last changed. */
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';

/** Installing or upgrading software changes at least one of these paths. A final `*` matches any suffix. */
const markers = [
  ...['var/lib/dpkg/status', 'var/lib/pacman/local', 'lib/apk/db/installed', 'etc/ld.so.cache'],
  ...[
    'usr/bin',
    'usr/local/bin',
    'usr/local/bin/*',
    'usr/local/lib/node_modules',
    'opt/*/conda-meta',
  ],
  ...['usr/lib/python*/site-packages', 'usr/local/lib/python*/site-packages'],
  ...['usr/local/lib/python*/dist-packages', 'opt/*/lib/python*/site-packages'],
];

/** Resolves with milliseconds since 1970, or with 0 if no marker exists. */
export async function readSoftwareChangedAt(root = '/'): Promise<number> {
  return Math.max(...(await Promise.all(markers.map((path) => changedAt(root, path.split('/'))))));
}

async function changedAt(directory: string, [name, ...rest]: readonly string[]): Promise<number> {
  if (name === undefined)
    return await stat(directory).then(
      ({ ctimeMs }) => Math.floor(ctimeMs),
      () => 0,
    );
  const names = name.endsWith('*')
    ? (await readdir(directory).catch(() => [])).filter((one) => one.startsWith(name.slice(0, -1)))
    : [name];
  return Math.max(
    0,
    ...(await Promise.all(names.map((one) => changedAt(join(directory, one), rest)))),
  );
}
