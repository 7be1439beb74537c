/**
 * `npm run recording`: runs `muster lab --demo`, and renders it as the animated docs/terminal.svg for the
 * README. The output is real; the pauses have a fixed length.
 */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { stripVTControlCharacters } from 'node:util';

const command = './muster lab --demo';
const size = { width: 120, height: 26 };
const pauseSeconds = { heading: 2.5, step: 1 };

if (spawnSync('termtosvg', ['--version']).error !== undefined) {
  console.error('termtosvg is not installed; on Debian, run: apt install termtosvg');
  process.exit(1);
}

const root = join(import.meta.dirname, '..');
const script = `stty cols ${size.width} rows ${size.height}; exec ${command}`;
const terminal = spawn('script', ['--quiet', '--command', script, '/dev/null'], {
  cwd: root,
  env: { PATH: process.env['PATH'], TERM: 'xterm-256color', LANG: 'C.UTF-8' },
  stdio: ['pipe', 'pipe', 'inherit'],
});
let output = `\u001b[32m$\u001b[0m ${command}\r\n`;
let session: string | undefined;
for await (const text of terminal.stdout.setEncoding('utf8')) {
  output += text;
  if (session !== undefined || !output.includes('to stop the lab.')) continue;
  session = output.replace(/token=\S+/, 'token=…');
  terminal.stdin.write('\u0003');
}
if (session === undefined) throw new Error(`the demo did not finish:\n${output}`);

/** The lines of the recording, in the asciicast v2 format. */
const cast: unknown[] = [{ version: 2, ...size }];
let seconds = 0;
for (const line of session.split(/(?<=\n)/)) {
  const plain = stripVTControlCharacters(line);
  if (/^(# |The lab is ready)/.test(plain)) seconds += pauseSeconds.heading;
  cast.push([seconds, 'o', line]);
  if (/^\$ |…\s*$/.test(plain)) seconds += pauseSeconds.step;
}
const directory = mkdtempSync(join(tmpdir(), 'muster-recording-'));
try {
  const castFile = join(directory, 'session.cast');
  writeFileSync(castFile, cast.map((line) => `${JSON.stringify(line)}\n`).join(''));
  const options = ['--template', 'window_frame', '--loop-delay', '6000'];
  execFileSync('termtosvg', ['render', castFile, join(root, 'docs', 'terminal.svg'), ...options]);
} finally {
  rmSync(directory, { recursive: true });
}
