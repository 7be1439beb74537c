/**
 * `npm run recording`: runs commands on a real two-node cluster, and renders the session as the animated
 * docs/terminal.svg for the README. The output is real; the typing and the pauses have a fixed pace.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';

const commands = [
  'muster nodes list',
  'echo hello | muster run --on laptop -- tr a-z A-Z',
  "muster deploy web --replicas 2 --port http -- python3 -m http.server '$PORT'",
  'muster services list',
];
const size = { width: 110, height: 22 };
const pauseSeconds = { key: 0.04, line: 0.3, command: 2 };

if (spawnSync('termtosvg', ['--version']).error !== undefined) {
  console.error('termtosvg is not installed; on Debian, run: apt install termtosvg');
  process.exit(1);
}

const root = join(import.meta.dirname, '..');
const directory = mkdtempSync(join(tmpdir(), 'muster-recording-'));
// A node that starts as root runs tasks as other users, who must be able to enter the directory.
chmodSync(directory, 0o755);

/** Runs a command on a terminal of the recording's size, and returns its output. */
function run(node: string, command: string): string {
  const PATH = [root, process.env['PATH']].join(delimiter);
  const script = `stty cols ${size.width} rows ${size.height}; ${command}`;
  return execFileSync('script', ['--quiet', '--return', '--command', script, '/dev/null'], {
    cwd: directory,
    env: { PATH, TERM: 'xterm-256color', LANG: 'C.UTF-8', MUSTER_HOME: join(directory, node) },
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  });
}

/** The lines of the recording, in the asciicast v2 format. */
const cast: unknown[] = [{ version: 2, ...size }];
let seconds = 0;
function show(text: string, pause: number): void {
  cast.push([seconds, 'o', text]);
  seconds += pause;
}

try {
  const flags = '--detach --gateway-port 8443';
  run('nas', `muster up --name nas --bind 127.45.0.1 ${flags}`);
  const code = run('nas', 'muster nodes invite --quiet').trim();
  run('laptop', `muster join ${code} --name laptop --bind 127.45.0.2 ${flags}`);
  for (const command of commands) {
    // The template renders bold green as dark grey, so the prompt is not bold.
    show('\u001b[32m$\u001b[0m ', pauseSeconds.line);
    // Typing two characters at a time halves the number of frames.
    for (const keys of command.match(/..?/g) ?? []) show(keys, pauseSeconds.key * 2);
    show('\r\n', pauseSeconds.line);
    show(run('nas', command), pauseSeconds.command);
  }
  const castFile = join(directory, 'session.cast');
  writeFileSync(castFile, cast.map((line) => `${JSON.stringify(line)}\n`).join(''));
  const output = join(root, 'docs', 'terminal.svg');
  const options = ['--template', 'window_frame', '--loop-delay', '6000'];
  execFileSync('termtosvg', ['render', castFile, output, ...options]);
} finally {
  for (const node of ['laptop', 'nas']) run(node, 'muster down --kill-tasks || true');
  rmSync(directory, { recursive: true, force: true });
}
