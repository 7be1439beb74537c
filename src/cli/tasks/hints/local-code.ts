/** Reads the local scripts that a command runs, which show the packages that it needs. */

import { readdirSync, readFileSync } from 'node:fs';
import { posix } from 'node:path';
import { isFile, statOf } from '../implied-inputs.ts';
import { commandsOfScript } from '../shell-commands.ts';
import { NameFinder, pathWordsOf } from '../snapshot/named-files.ts';
import { type Code, importsOf } from './missing-packages.ts';

const scriptsMax = 100;
const scriptBytesMax = 256 << 10;
const scriptName =
  /\.(py|ipynb|r|[rq]md|sh|bash|[cm]?js|ts|jl|pl|rb|m|lua|php|tcl|awk|sql|gpi?|gnuplot|plt)$|Makefile$/i;

/** Returns the beginning of a text file, or undefined if it cannot be read. */
export function readLocal(path: string): string | undefined {
  const stats = statOf(path);
  try {
    if (stats?.isFile()) return stats.size > scriptBytesMax ? '' : readFileSync(path, 'utf8');
  } catch {
    // A hint is optional.
  }
  return undefined;
}

/** Returns the command line, the scripts that it names, and those that they import or run. */
export function readLocalCode(commandLine: string): readonly Code[] {
  const code: Code[] = [{ path: '', text: commandLine }];
  // The loop also visits the entries that it adds.
  for (const { path, text } of code) {
    const isShell = path === '' || /\.(ba)?sh$/.test(path);
    const paths = [
      ...(isShell ? new NameFinder().find(pathWordsOf(commandsOfScript(text))).files : []),
      ...(isShell && /(^|[\s;&])make\b/.test(text) ? ['Makefile'] : []),
      ...importsOf(text).flatMap((name) => moduleFilesOf(posix.join(posix.dirname(path), name))),
    ];
    for (const file of paths) {
      const content = code.some((it) => it.path === file) ? undefined : readLocal(file);
      const isScript = content !== undefined && (scriptName.test(file) || content.startsWith('#!'));
      if (isScript && code.length < scriptsMax) code.push({ path: file, text: content });
    }
  }
  return code;
}

function moduleFilesOf(stem: string): readonly string[] {
  if (isFile(`${stem}.py`)) return [`${stem}.py`];
  if (!isFile(`${stem}/__init__.py`)) return [];
  const names = readdirSync(stem, { recursive: true, encoding: 'utf8' });
  return names.filter((name) => name.endsWith('.py')).map((name) => posix.join(stem, name));
}
