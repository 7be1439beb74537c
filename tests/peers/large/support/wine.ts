/** Workarounds for the Windows functions that Bun needs and Wine 8 lacks. */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';

/** Adds `ProcessPrng` to an existing Wine prefix, by forwarding it to the older function. */
export async function addProcessPrng(prefix: string): Promise<void> {
  const library = join(prefix, 'drive_c', 'windows', 'system32', 'bcryptprimitives.dll');
  if (existsSync(library)) return;
  const definition = join(prefix, 'prng.def');
  await writeFile(
    definition,
    'LIBRARY bcryptprimitives.dll\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n',
  );
  const options = ['-m', 'i386pep', '--shared', '-e', '0', '-o', library];
  await promisify(execFile)('ld', [...options, definition]);
}

/** Copies an executable. `DiscardVirtualMemory` is only a hint, so the copy imports a harmless function. */
export async function copyForWine(source: string, target: string): Promise<void> {
  const program = await readFile(source);
  for (let at = 0; (at = program.indexOf('DiscardVirtualMemory\0', at)) >= 0; at += 20)
    program.write('IsDebuggerPresent\0\0\0', at, 'latin1');
  await writeFile(target, program);
}
