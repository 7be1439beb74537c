/** Finds a machine's installers and their settings, and downloads micromamba. */

import { readFile, realpath } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { programDirectories } from '../../execution/runtimes/bubblewrap/system-view.ts';
import { errorText, MusterError, toMusterError } from '../../lib/errors.ts';
import { decodeText } from '../../lib/text.ts';
import type { Blobs } from '../task-files/ports/blobs.ts';
import { condaSettingsOf, withoutLogin } from './model/conda-settings.ts';
import { pipOptions } from './model/pip-config.ts';
import type { InstallerHost } from './ports.ts';

/** The files of this release of mamba-org/micromamba-releases, by `process.arch`. */
const release = '2.9.0-0';
const executables: Partial<Record<string, { name: string; sha256: string; size_bytes: number }>> = {
  x64: {
    name: 'micromamba-linux-64',
    sha256: '366cd9cd8be14df1ab8ed50352a82111082a36686b2d389fdb79a92c3fafb3e3',
    size_bytes: 18_292_808,
  },
  arm64: {
    name: 'micromamba-linux-aarch64',
    sha256: '9f93b974adcb4d166996af969b6cd371287d1a3e52733704727884d9b74cb7a7',
    size_bytes: 22_020_296,
  },
};
/** Allows for about 20 MB over a slow connection. */
const downloadMsMax = 600_000;

interface Deps {
  readonly cache: Pick<Blobs, 'stat' | 'put'>;
  /** The daemon's variables. */
  readonly env: Readonly<Record<string, string | undefined>>;
  /** The PATH of tasks. */
  readonly taskPath: string;
  /** The setting `worker.micromamba_mirror`. */
  readonly releasesUrl: string;
  /** The setting `worker.etc_entries`. */
  readonly etcEntries: readonly string[];
  isLent(this: void): boolean;
}

export function installerHost(deps: Deps): InstallerHost {
  const { cache, env, taskPath, releasesUrl, etcEntries, isLent } = deps;
  const home = env['HOME'] ?? '/nonexistent';
  const isShared = (path = '') => etcEntries.some((it) => `${path}/`.startsWith(`/etc/${it}/`));
  // An installation runs the code of its packages, which can read every login that it gets.
  const reader = (isForAdmin: boolean) => async (path: string | undefined) => {
    const bytes = path === undefined ? undefined : await readFile(path).catch(() => undefined);
    const text = bytes ? decodeText(bytes, `the node's ${path}`) : '';
    return !isLent() && (isForAdmin || isShared(path)) ? text : withoutLogin(text);
  };
  let download: Promise<void> | undefined;
  return {
    async settings(isForAdmin = false) {
      const read = reader(isForAdmin);
      const system = ['.condarc', 'condarc', '.mambarc'].map((name) => `/etc/conda/${name}`);
      const own = [`${home}/.condarc`, `${home}/.mambarc`, env['CONDARC'], env['MAMBARC']];
      const texts = await Promise.all([...system, ...own].map(read));
      const pipTexts = await Promise.all(['/etc/xdg/pip/pip.conf', '/etc/pip.conf'].map(read));
      const index = pipOptions(pipTexts)('index-url');
      // A sandbox does not see an index in a directory.
      const pythonIndex = index?.startsWith('http') ? index : undefined;
      return { ...condaSettingsOf(texts, env, process.arch), pythonIndex };
    },
    async hasProgram(name) {
      const isVisible = (path: string) =>
        programDirectories.some((directory) => path.startsWith(`${directory}/`));
      const candidates = [...taskPath.split(':'), '/usr/local/bin'].map((directory) =>
        join(directory, name),
      );
      const found = candidates.filter(isVisible).map((path) => realpath(path).then(isVisible));
      return (await Promise.allSettled(found)).some((it) => it.status === 'fulfilled' && it.value);
    },
    async fetchMicromamba() {
      const { name, ...file } = executables[process.arch] ?? noExecutable();
      if ((await cache.stat(file.sha256)) !== undefined) return file;
      const url = `${releasesUrl.replace(/\/$/, '')}/${release}/${name}`;
      download ??= downloadTo(cache, url, file).finally(() => (download = undefined));
      await download;
      return file;
    },
  };
}

function noExecutable(): never {
  throw new MusterError('UNSATISFIABLE', `micromamba has no build for ${process.arch}`);
}

async function downloadTo(
  cache: Deps['cache'],
  url: string,
  { sha256, size_bytes: sizeBytes }: { readonly sha256: string; readonly size_bytes: number },
): Promise<void> {
  try {
    const { ok, status, body } = await fetch(url, { signal: AbortSignal.timeout(downloadMsMax) });
    if (!ok || body === null) throw new Error(`HTTP status ${status}`);
    await cache.put(sha256, Readable.from(body), sizeBytes);
  } catch (error) {
    const { code } = toMusterError(error);
    if (code === 'STORAGE_FULL') throw error;
    const isWrongFile =
      error instanceof MusterError && (code === 'INVALID_ARGUMENT' || code === 'PAYLOAD_TOO_LARGE');
    const cause = isWrongFile ? 'the file does not have the expected SHA-256' : errorText(error);
    throw new MusterError('UNSATISFIABLE', `cannot download ${withoutLogin(url)}`, {
      details: `${cause}; install micromamba in /usr/local/bin on the node, or set worker.micromamba_mirror`,
    });
  }
}
