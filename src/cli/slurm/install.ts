/** Handler for `muster slurm install`. */
import {
  existsSync,
  lstatSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  writeFileSync,
} from 'node:fs';
import { delimiter, join, resolve } from 'node:path';
import { quoteWord } from '../../core/tasks/arrays/model/placeholders.ts';
import { MusterError } from '../../lib/errors.ts';
import { subprocessArguments } from '../../lib/subprocess.ts';
import type { Cli } from '../cli.ts';

const names = ['sbatch', 'srun', 'squeue', 'sacct', 'scancel', 'sinfo', 'scontrol', 'sacctmgr'];
const header = '#!/bin/sh\n# Created by muster slurm install.\n';

function isForeign(path: string): boolean {
  try {
    return !readFileSync(path, 'latin1').startsWith(header);
  } catch {
    return existsSync(path);
  }
}

export async function install(cli: Cli, [target = '']: readonly string[]): Promise<void> {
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
  for (const name of names)
    writeFileSync(join(directory, name), `${header}exec ${program} ${name} "$@"\n`, {
      mode: 0o755,
    });
  await cli.note(`installed ${names.join(', ')} in ${directory}`);
  if (!isOnPath)
    await cli.note(
      `to use them${other ? ` instead of ${other}` : ''}, run: export PATH=${quoteWord(directory)}:"$PATH"`,
    );
}
