/** Handler for `muster slurm install`. */
import { hash, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import {
  existsSync,
  lstatSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { delimiter, join, resolve } from 'node:path';
import { optionTables } from '../../apps/slurm/model/manual.ts';
import { findLocalNode } from '../../client/local-node.ts';
import { quoteWord } from '../../core/tasks/arrays/model/placeholders.ts';
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { subprocessArguments } from '../../lib/subprocess.ts';
import type { Cli } from '../cli.ts';
import { canPrompt, promptLine } from '../prompt.ts';

const names = Object.keys(optionTables);
const marker = '# Created by muster slurm install.';

function isForeign(path: string): boolean {
  try {
    return readFileSync(path, 'latin1').split('\n', 2)[1] !== marker;
  } catch {
    return existsSync(path);
  }
}

export async function install(
  cli: Cli,
  [target = '']: readonly string[],
  { shareHome: hasConsent = false }: { readonly shareHome?: boolean },
): Promise<void> {
  if (process.platform !== 'linux')
    throw new MusterError('INVALID_ARGUMENT', 'Slurm’s commands require Linux');
  const real = (path: string) => (existsSync(path) ? realpathSync(path) : resolve(path));
  const directory = real(target);
  const searched = (cli.env['PATH'] ?? '').split(delimiter).filter(Boolean).map(real);
  const isOnPath = searched.includes(directory);
  const other = searched.map((entry) => join(entry, 'sbatch')).find(isForeign);
  const replaced = names
    .map((name) => join(directory, name))
    .find(
      (path) => isForeign(path) || lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink(),
    );
  if (replaced || (other && isOnPath)) {
    throw new MusterError('CONFLICT', `another Slurm is installed: ${replaced ?? other}`, {
      suggestion:
        'choose a new directory, and add it to PATH only in the shells that should use Muster',
    });
  }
  mkdirSync(directory, { recursive: true });
  const program = [process.execPath, ...subprocessArguments('__slurm', import.meta.url)]
    .map(quoteWord)
    .join(' ');
  // dash would drop exported functions such as `module`. With -p, Bash does not read BASH_ENV.
  const shell = existsSync('/bin/bash') ? '/bin/bash -p' : '/bin/sh';
  for (const name of names) {
    // A profile in a job can put this directory before the job's own commands.
    const inJob = `[ -z "$MUSTER_SLURM_BIN" ] || exec "$MUSTER_SLURM_BIN/${name}" "$@"`;
    const script = `#!${shell}\n${marker}\n${inJob}\nexec ${program} ${name} "$@"\n`;
    writeFileSync(join(directory, name), script, { mode: 0o755 });
  }
  await cli.note(`installed ${names.join(', ')} in ${directory}`);
  if (!isOnPath)
    await cli.note(
      `to use them${other ? ` instead of ${other}` : ''}, run: export PATH=${quoteWord(directory)}:"$PATH"`,
    );
  if (hasConsent || process.getuid?.() !== 0) await shareHome(cli, directory, hasConsent);
}

async function shareHome(cli: Cli, directory: string, hasConsent: boolean): Promise<void> {
  const node = findLocalNode(cli.env, process.getuid?.());
  const decline = (cause: string) =>
    cli.note(
      `your home directory is not shared, because ${cause}; share a project with: muster shares create DIRECTORY --write`,
    );
  if (process.getuid?.() === 0) return await decline('it belongs to root');
  if (!node || node.isOwn)
    return await decline('that needs a node that runs as root on this machine');
  await cli.note(
    'Most jobs need your home directory. If you share it, your jobs, admins and every managed node can read and change it, including ~/.ssh and your Muster login. Any of them could therefore act as you.',
  );
  const isApproved =
    hasConsent ||
    (canPrompt(cli) && /^y(es)?$/i.test(await promptLine('Share it with your jobs? [y/N] ')));
  if (!isApproved)
    return await cli.note(
      `no share was created; to share it, run: muster slurm install ${quoteWord(directory)} --share-home`,
    );
  const secret = randomUUID();
  // The node connects to this socket, and learns the account from the kernel.
  const server = createServer((socket) => socket.destroy());
  server.maxConnections = 1;
  await once(server.listen(`\0muster-home-${hash('sha256', secret)}`), 'listening');
  const { name, path, obstacle } = await cli
    .request('POST /slurm/home', { node_id: node.node_id, secret })
    .finally(() => server.close());
  await cli.note(`shared ${path} as ${name}`);
  if (obstacle !== null)
    await cli.note(`warning: your jobs run only on this node, because ${printable(obstacle)}`);
}
