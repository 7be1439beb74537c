/** Runs mypy, `go vet` and Clippy, and returns their findings in the given files only. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { rustEnvironment } from './rust-environment.ts';

const cache = join(import.meta.dirname, '../../node_modules/.cache');

/**
 * Each check takes absolute paths, and returns lines of the form `PATH:LINE: MESSAGE`. It throws if its
 * program fails without any finding, in whichever file.
 */
type Check = (files: readonly string[]) => readonly string[];

function findingsOf(
  [program = '', ...args]: readonly string[],
  cwd: string,
  files: readonly string[],
  variables: Readonly<Record<string, string>> = {},
): readonly string[] {
  const env = { ...process.env, ...variables };
  const { status, stdout, stderr, error } = spawnSync(program, args, {
    cwd,
    env,
    encoding: 'utf8',
  });
  const output = error?.message ?? stdout + stderr;
  const all = [...output.matchAll(/^(?:vet: )?(\S+\.(?:py|go|rs)):(\d+.*)$/gm)];
  assert.ok(status === 0 || all.length > 0, `${program} failed: ${output}`);
  return all.flatMap(([, name = '', rest]) => {
    const path = resolve(cwd, name);
    return files.includes(path) ? `${path}:${rest}` : [];
  });
}

/** Runs the check once in each directory that is the closest one above a file to contain `manifest`. */
function inProjects(
  manifest: string,
  check: (directory: string, files: readonly string[]) => readonly string[],
): Check {
  const projectOf = (path: string): string => {
    const directory = dirname(path);
    assert.notEqual(directory, path, `a file belongs to no ${manifest}`);
    return existsSync(join(directory, manifest)) ? directory : projectOf(directory);
  };
  return (files) =>
    [...Map.groupBy(files, projectOf)].flatMap(([directory, own]) => check(directory, own));
}

/** One run for each directory, because separate programs can have modules of the same name. */
export const mypy: Check = (files) =>
  [...Map.groupBy(files, dirname)].flatMap(([directory, own]) => {
    const cwd = dirname(directory);
    const flags = [
      '--disallow-untyped-defs',
      '--ignore-missing-imports',
      '--follow-imports=silent',
    ];
    const paths = own.map((path) => relative(cwd, path));
    return findingsOf(['mypy', ...flags, `--cache-dir=${cache}/mypy`, ...paths], cwd, own).filter(
      (line) => !line.includes(': note: '),
    );
  });

export const goVet = inProjects('go.mod', (directory, files) =>
  findingsOf(['go', 'vet', './...'], directory, files, { GOCACHE: `${cache}/go`, GOPROXY: 'off' }),
);

/** No lint is an error, because one in an exempt file would keep the files after it from being checked. */
export const clippy = inProjects('Cargo.toml', (directory, files) => {
  const flags = ['--offline', '--all-targets', '--message-format=short', '--', '--cap-lints=warn'];
  return findingsOf(['cargo', 'clippy', ...flags], directory, files, rustEnvironment);
});
