/** Reads the local scripts that a command runs, and finds the files that they read. */

import { readdirSync, readFileSync, statSync } from 'node:fs';
import { posix } from 'node:path';
import { isFile } from '../implied-inputs.ts';
import { forgottenFiles } from '../notices.ts';
import { type Code, importsOf } from './missing-packages.ts';

const scriptsMax = 100;
const scriptBytesMax = 256 << 10;
const scriptName =
  /\.(py|ipynb|r|[rq]md|sh|bash|[cm]?js|ts|jl|pl|rb|m|lua|php|tcl|awk|sql|gpi?|gnuplot|plt)$|Makefile$/i;

/** A quoted path, up to a wildcard or a substitution. */
const quotedPath = /["']([\w.][\w./-]*)(?=["'*{$%])/g;
/** A call that writes to a file with a literal name, which is therefore no input. */
const writtenFile =
  /\b(?:to_(?:csv|excel|parquet|json|html)|savefig|savetxt|ggsave|png|pdf|writeFileSync|set output)[( ]\s*["']([\w][\w./-]*\.\w+)["']|\b(?:write[._]csv|saveRDS)\([^()"']*["']([\w][\w./-]*\.\w+)["']|\bopen\(\s*["']([\w][\w./-]*\.\w+)["'],\s*["']w/g;

const statOf = (path: string) => {
  try {
    return statSync(path);
  } catch {
    return undefined;
  }
};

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

export interface LocalCode {
  /** The command line, the scripts that it names, and those that they import or run. */
  readonly code: readonly Code[];
  /** The other existing files and directories that the scripts name. */
  readonly named: readonly string[];
}

export function readLocalCode(commandLine: string): LocalCode {
  const code: Code[] = [{ path: '', text: commandLine }];
  const named = new Set<string>();
  const written = new Set<string>();
  // The loop also visits the entries that it adds.
  for (const { path, text } of code) {
    const isShell = path === '' || /\.(ba)?sh$/.test(path);
    const paths = [
      ...(isShell ? forgottenFiles([text], [], isFile) : []),
      ...(isShell && /(^|[\s;&])make\b/.test(text) ? ['Makefile'] : []),
      ...(path === ''
        ? []
        : [...text.matchAll(quotedPath)].flatMap(([, it = '']) => literalPathsOf(it))),
      ...importsOf(text).flatMap((name) => moduleFilesOf(posix.join(posix.dirname(path), name))),
    ];
    for (const [, ...groups] of text.matchAll(writtenFile))
      written.add(posix.normalize(groups.join('')));
    for (const file of paths) {
      const content = code.some((it) => it.path === file) ? undefined : readLocal(file);
      const isScript = content !== undefined && (scriptName.test(file) || content.startsWith('#!'));
      if (isScript && code.length < scriptsMax) code.push({ path: file, text: content });
      else if (path !== '' && !code.some((it) => it.path === file)) named.add(file);
    }
  }
  return { code, named: [...named].filter((file) => !written.has(file)) };
}

/** `data/part-` in `f"data/part-{n}.csv"` means the directory `data`. */
function literalPathsOf(literal: string): readonly string[] {
  const path = posix.normalize(literal).replace(/\/$/, '');
  const found = [path, `${path}.js`, posix.dirname(path)].find((it) => statOf(it) !== undefined);
  return found === undefined || /^\.\.?(\/|$)/.test(found) ? [] : [found];
}

function moduleFilesOf(stem: string): readonly string[] {
  if (isFile(`${stem}.py`)) return [`${stem}.py`];
  if (!isFile(`${stem}/__init__.py`)) return [];
  const names = readdirSync(stem, { recursive: true, encoding: 'utf8' });
  return names.filter((name) => name.endsWith('.py')).map((name) => posix.join(stem, name));
}
