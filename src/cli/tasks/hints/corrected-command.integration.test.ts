/** Tests the commands that a failed `muster run` or `muster map` suggests, in a directory with real files. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { writeTree } from '../../../core/tasks/testing.ts';
import { commandText, splitWords } from '../../../lib/command-text.ts';
import { commandLine, correctedCommand, type Failure } from './corrected-command.ts';

function enterProject(t: TestContext, files: Readonly<Record<string, string>>): string {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), 'corrected-')));
  const previous = process.cwd();
  writeTree(directory, files);
  process.chdir(directory);
  t.after(() => {
    process.chdir(previous);
    rmSync(directory, { recursive: true });
  });
  return directory;
}

const env = { TOKEN: 'secret' };
const failed = { spec: { command: [] }, known: [], errorText: '', neverStarted: false };
const notFound = { neverStarted: true };
const synced = { command: [], sync: { archives: [] } };

/** Returns the corrected command after `muster map`, or else the whole hint. */
function map(script: string, items: string, flags = '', failure: Partial<Failure> = {}) {
  const values = items.split(' ');
  const words = [script, ':::', ...values];
  const elements = values.map((value, at) => ({ values: [value], index: at + 1 }));
  const call = { words, script, elements, readsStdin: false };
  const argv = ['map', ...(splitWords(flags) ?? []), ...words];
  const correction = correctedCommand({ argv, env }, call, { ...failed, ...failure });
  return correction?.hint.replace(/.*muster map /s, '');
}

/** Returns the flags that are added to `muster run`, or else the whole hint. */
function run(line: string, failure: Partial<Failure> = {}) {
  const command = splitWords(line) ?? [];
  const script = commandText(command);
  const call = {
    words: [],
    script,
    elements: [],
    readsStdin: false,
  };
  const argv = ['run', '--', ...command];
  const correction = correctedCommand({ argv, env }, call, { ...failed, ...failure });
  return correction?.hint.replace(/.*muster run (.*?) -- .*/s, '$1');
}

test('the hint for a missing local file is --sync', (t) => {
  const directory = enterProject(t, { 'a.mov': '', 'x.cfg': '' });
  const lacking = (path: string) => ({
    known: ['a.mov'],
    errorText: `${path}: No such file or directory`,
  });
  assert.equal(
    map('mux {}', 'a.mov', '-e TOKEN=secret', lacking('x.cfg')),
    "--sync -e TOKEN 'mux {}' ::: a.mov",
  );
  const absolute = join(directory, 'a.mov');
  assert.match(map('wc {}', absolute, '', lacking(absolute)) ?? '', /relative paths/);

  const damaged = { known: ['a.mov'], errorText: 'a.mov: invalid data' };
  assert.equal(map('encode {} {.}.mp4', 'a.mov', '', damaged), undefined);
  assert.equal(map('ping {}', 'example.org a.mov'), undefined);
  assert.equal(map('wc {}', '/bin/sh'), undefined);
  assert.match(map('acme-tool x.cfg {}', '1', '', notFound) ?? '', /--packages installs programs/);
});

test('a shell splits the printed line into the typed words, or no line is printed', async (t) => {
  const directory = enterProject(t, { 'a.txt': '', 'b.txt': '' });
  const parts = [
    ...'\'"\\$`*?~#!&;|<>(){},=\n\t\r\x1b é'.split(''),
    '{}',
    '{1..3}',
    '{a,b}',
    'a.txt',
    'b.txt',
    'x',
  ];
  const word = fc.array(fc.constantFrom(...parts), { maxLength: 4 }).map((it) => it.join(''));
  const words = fc.array(word, { minLength: 1, maxLength: 3 });
  const property = fc.property(words, words, words, (flags, command, items) => {
    const typed = [...command, ':::', ...items];
    const line = commandLine({ argv: ['map', ...typed], env: {} }, flags, typed);
    if (line === undefined) return assert.match([...flags, ...typed].join(), /\p{Cc}/u);
    const script = `muster() { printf '%s\\0' "$@"; }; ${line}`;
    const printed = execFileSync('bash', ['-c', script], { cwd: directory, encoding: 'utf8' });
    assert.deepEqual(printed.split('\0').slice(0, -1), ['map', ...flags, ...typed]);
  });
  await fc.assert(property, {
    examples: [
      [['x'], ['# note\nwc'], ['a.txt', 'b.txt']],
      [['x'], ['x'], ['b.txt', 'a.txt']],
    ],
  });
});

test('one correction has all packages', (t) => {
  enterProject(t, {
    'a.png': '',
    'a.mov': '',
    'a.mp4': '',
    'boot.R': 'library(boot)\nx <- jsonlite::fromJSON("a.json")\nwrite.csv(x, "means.csv")',
    'a.json': '',
    'report.py':
      'import os, pandas as pd\nfrom helper import f\npd.read_csv(f"data/{f()}.csv").to_csv("out.csv")',
    'helper.py': 'from sklearn.svm import SVC',
    'data/1.csv': '',
    'plot.gp': "set output 'plot.svg'\nplot 'data/1.csv' with lines",
    'job.sh': '#!/bin/sh\nfor f in x; do sox $f y.wav | jq .; done',
  });
  assert.equal(
    map('tesseract {} {.}', 'a.png', '', { ...notFound, known: ['a.png'] }),
    "--packages tesseract 'tesseract {} {.}' ::: a.png",
  );
  assert.equal(run('ffmpeg -i a.mov a.mp4', notFound), '--packages ffmpeg');
  assert.equal(
    run('Rscript boot.R', { ...notFound, known: ['boot.R'] }),
    '--packages r-base,r-boot,r-jsonlite',
  );
  assert.equal(
    run('python3 report.py', {
      errorText: "ModuleNotFoundError: No module named 'pandas'",
      known: ['report.py'],
    }),
    '--packages python,pandas,scikit-learn',
  );
  assert.equal(
    run('./job.sh', { errorText: './job.sh: 2: sox: not found', known: ['job.sh'] }),
    '--packages sox,jq',
  );
  assert.equal(run('gnuplot plot.gp', notFound), '--packages gnuplot');
});

test('the project’s own files take precedence over the table', (t) => {
  enterProject(t, {
    'report.py': 'import acme_internal',
    'requirements.txt': 'acme-internal',
    'main.js': "require('chalk')",
    'package.json': '{"dependencies": {"chalk": "4"}}',
    'package-lock.json': '{}',
  });
  const errorText = "ModuleNotFoundError: No module named 'acme_internal'";
  assert.equal(
    run('python3 report.py', { spec: synced, errorText }),
    '--packages requirements.txt',
  );
  assert.equal(run('node main.js', notFound), "--packages nodejs --setup 'npm ci'");
});

test('no hint names a package that is known only from an error or a script', (t) => {
  enterProject(t, { 'report.py': 'import acme_internal' });
  const errorText = "ModuleNotFoundError: No module named 'acme_internal'";
  const hints = [
    run('python3 report.py', { spec: synced, errorText }),
    run('acme-tool | jq', notFound),
  ];
  for (const hint of hints) {
    assert.match(hint ?? '', /--packages installs programs/);
    assert.doesNotMatch(hint ?? '', /acme/);
  }
});

test('with --sync, the correction adds what the task needs and the ignore files exclude', (t) => {
  enterProject(t, {
    '.gitignore': 'data/\nbuild/\n.venv/\n.env\n',
    'data/a.csv': '',
    'build/test1': '',
    '.venv/bin/python': '',
    '.env': '',
    'kept.csv': '',
    'load.py': 'open(".env"), open("data/a.csv"), open("kept.csv")',
  });
  const errorText = "FileNotFoundError: [Errno 2] No such file or directory: 'data/a.csv'";
  assert.equal(run('python3 load.py', { spec: synced, errorText }), '--input data');

  assert.equal(run('python3 load.py', { spec: synced, errorText: 'ZeroDivisionError' }), undefined);
  assert.equal(run('wc kept.csv .venv/bin/python', { spec: synced }), undefined);
});
