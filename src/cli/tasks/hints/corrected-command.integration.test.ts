/** Tests the commands that a failed `muster run` or `muster map` suggests, in a directory with real files. */
import assert from 'node:assert/strict';
import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { writeTree } from '../../../core/tasks/testing.ts';
import { commandText, splitWords } from '../../../lib/command-text.ts';
import { correctedCommand, type Failure } from './corrected-command.ts';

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
  const hasOutputs = flags.includes('--output');
  const call = { words, script, elements, hasOutputs, isTypedScript: true, readsStdin: false };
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
    hasOutputs: false,
    isTypedScript: false,
    readsStdin: false,
  };
  const argv = ['run', '--', ...command];
  const correction = correctedCommand({ argv, env }, call, { ...failed, ...failure });
  return correction?.hint.replace(/.*muster run (.*?) -- .*/s, '$1');
}

test('the corrected command has the flags for the files that the script reads and writes', (t) => {
  const names = ['a.mov', 'b.mov', 'a.srt', 'b.srt', 'a.mp4', 'x.cfg', 'run1/data', 'in/c.csv'];
  const directory = enterProject(t, Object.fromEntries(names.map((name) => [name, ''])));
  const ffmpeg = 'ffmpeg -i {} {.}.mp4';
  assert.equal(map(ffmpeg, 'a.mov b.mov'), `--input {} --output {.}.mp4 '${ffmpeg}' ::: *.mov`);
  assert.equal(map(ffmpeg, 'a.mov'), `--input {} --output {.}.mp4 '${ffmpeg}' ::: a.mov`);
  assert.equal(
    map('mux -c x.cfg {} {.}.srt -o {.}.mp4', 'a.mov', '-e TOKEN=secret'),
    "--input {} --input {.}.srt --input x.cfg --output {.}.mp4 -e TOKEN 'mux -c x.cfg {} {.}.srt -o {.}.mp4' ::: a.mov",
  );
  assert.equal(
    map(ffmpeg, 'b.mov', '--output {.}.mp4'),
    `--input {} --output {.}.mp4 '${ffmpeg}' ::: b.mov`,
  );
  assert.equal(map('make -C {}', 'run1'), "--input {} 'make -C {}' ::: run1");
  assert.match(map('wc {}', join(directory, 'a.mov')) ?? '', /relative paths/);
  assert.equal(run('wc in/c.csv'), '--input in/c.csv:in/c.csv');

  assert.equal(map(ffmpeg, 'a.mov b.mov', '--input {}', { known: ['b.mov'] }), undefined);
  assert.equal(map('ping {}', 'example.org a.mov'), undefined);
  assert.equal(map('wc {}', '/bin/sh'), undefined);
});

test('one correction has the packages, the inputs and the outputs', (t) => {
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
    map('tesseract {} {.}', 'a.png', '', notFound),
    "--packages tesseract --input {} --output {.}.txt 'tesseract {} {.}' ::: a.png",
  );
  assert.equal(
    run('ffmpeg -i a.mov a.mp4', notFound),
    '--packages ffmpeg --input a.mov --output a.mp4',
  );
  assert.equal(
    run('Rscript boot.R', { ...notFound, known: ['boot.R'] }),
    '--packages r-base,r-boot,r-jsonlite --input a.json --output means.csv',
  );
  assert.equal(
    run('python3 report.py', {
      errorText: "ModuleNotFoundError: No module named 'pandas'",
      known: ['report.py'],
    }),
    '--packages python,pandas,scikit-learn --input report.py --input helper.py --input data --output out.csv',
  );
  assert.equal(
    run('./job.sh', { errorText: './job.sh: 2: sox: not found', known: ['job.sh'] }),
    '--packages sox,jq',
  );
  assert.equal(
    run('gnuplot plot.gp', notFound),
    '--packages gnuplot --input plot.gp --input data/1.csv:data/1.csv --output plot.svg',
  );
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
  assert.equal(run('node main.js', notFound), "--packages nodejs --setup 'npm ci' --sync");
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
  assert.equal(run('wc data/a.csv kept.csv', { spec: synced }), '--input data');
  assert.equal(run('python3 load.py', { spec: synced, errorText }), '--input data');
  assert.equal(
    map('./{}', 'build/test1', '', { spec: synced }),
    "--input './{}' './{}' ::: build/test1",
  );

  assert.equal(run('python3 load.py', { spec: synced, errorText: 'ZeroDivisionError' }), undefined);
  assert.equal(run('wc kept.csv .venv/bin/python', { spec: synced }), undefined);
});
