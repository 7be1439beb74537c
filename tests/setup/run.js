import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';

/** Output of one command that is kept; of more, the end. */
const outputBytesMax = 16 << 20;
/** How long a process may take to end itself before it is killed. */
const graceMs = 5000;
/** How long a process may take to notice that the one that started it has ended. */
const lingerMs = 1000;
/** How long what a command has left behind may hold on to its output. */
const outputMs = 10_000;
/** Marks what one command started, in the environment: processes that left its group have it, too. */
const markName = 'TEST_RUN_ID';
/** The marks of the commands that run now. */
const marks = new Set();
/** Nothing is begun any more. */
let isStopping = false;

/**
 * @typedef {object} Ended
 * @property {number} exitCode 1 when it was ended by a signal or could not be started
 * @property {string} output stdout and stderr as they came
 * @property {readonly string[]} leftovers command lines of processes it left behind, now ended
 */

/**
 * Runs one command in a process group of its own, with no terminal to read from. Never rejects.
 *
 * @param {string} program
 * @param {readonly string[]} args
 * @param {{ env: NodeJS.ProcessEnv, minutesMax: number, cwd?: string }} options
 * @returns {Promise<Ended>}
 */
export async function run(program, args, { env, minutesMax, cwd }) {
  // Whoever waits for this ends with the process.
  if (isStopping) return new Promise(() => {});
  const mark = randomUUID();
  marks.add(mark);
  const child = spawn(program, args, {
    env: { ...env, [markName]: mark },
    stdio: ['ignore', 'pipe', 'pipe'],
    detached: true,
    ...(cwd === undefined ? {} : { cwd }),
  });
  const output = collect(child);
  const overtime = setTimeout(() => {
    output.add(`\nstopped: it ran longer than ${minutesMax} minutes\n`);
    void stop([mark]);
  }, minutesMax * 60_000);
  /** @type {number} */
  const exitCode = await new Promise((resolve) => {
    child.on('error', (error) => {
      output.add(`cannot start ${program}: ${error.message}\n`);
      resolve(1);
    });
    child.on('exit', (code) => resolve(code ?? 1));
  });
  clearTimeout(overtime);
  const leftovers = await lingering([mark]);
  if (leftovers.length > 0) await stop([mark]);
  const release = setTimeout(() => {
    leftovers.push('something that holds on to its output');
    output.release();
  }, outputMs);
  await output.ended;
  clearTimeout(release);
  marks.delete(mark);
  return { exitCode, output: output.text(), leftovers };
}

/** Ends every process that `run` started and what those started, however deep: politely, then not. */
export function stopAll() {
  isStopping = true;
  return stop([...marks]);
}

/** @param {readonly string[]} marked */
async function stop(marked) {
  signalAll(marked, 'SIGTERM');
  const killAt = Date.now() + graceMs;
  while (markedProcesses(marked).length > 0) {
    if (Date.now() > killAt) signalAll(marked, 'SIGKILL');
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

/**
 * What has not ended by itself.
 *
 * @param {readonly string[]} marked
 */
async function lingering(marked) {
  const giveUpAt = Date.now() + lingerMs;
  let found = markedProcesses(marked);
  while (found.length > 0 && Date.now() < giveUpAt) {
    await new Promise((resolve) => setTimeout(resolve, 50));
    found = markedProcesses(marked);
  }
  return found.map(({ commandLine }) => commandLine);
}

/**
 * @param {readonly string[]} marked
 * @param {NodeJS.Signals} signal
 */
function signalAll(marked, signal) {
  for (const { pid } of markedProcesses(marked)) {
    try {
      process.kill(pid, signal);
    } catch {
      // It ended by itself.
    }
  }
}

/**
 * Reads /proc; elsewhere than on Linux nothing is found.
 *
 * @param {readonly string[]} marked
 */
function markedProcesses(marked) {
  const entries = new Set(marked.map((mark) => `${markName}=${mark}`));
  const found = [];
  for (const pid of readDirectory('/proc')) {
    if (!/^\d+$/.test(pid) || Number(pid) === process.pid) continue;
    const environment = readText(`/proc/${pid}/environ`).split('\0');
    if (!environment.some((entry) => entries.has(entry))) continue;
    const commandLine = readText(`/proc/${pid}/cmdline`).replaceAll('\0', ' ').trim();
    found.push({ pid: Number(pid), commandLine });
  }
  return found;
}

/** @param {string} path */
function readText(path) {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}

/** @param {string} path */
function readDirectory(path) {
  try {
    return readdirSync(path);
  } catch {
    return [];
  }
}

/** @param {import('node:child_process').ChildProcess} child */
function collect(child) {
  /** @type {Buffer[]} */
  const chunks = [];
  let sizeBytes = 0;
  const add = (/** @type {Buffer | string} */ data) => {
    const chunk = Buffer.from(data);
    chunks.push(chunk);
    sizeBytes += chunk.length;
    while (sizeBytes > outputBytesMax) sizeBytes -= chunks.shift()?.length ?? sizeBytes;
  };
  child.stdout?.on('data', add);
  child.stderr?.on('data', add);
  let release = () => {};
  const ended = new Promise((resolve) => {
    child.on('close', resolve);
    child.on('error', resolve);
    release = () => {
      child.stdout?.destroy();
      child.stderr?.destroy();
      resolve(undefined);
    };
  });
  return { add, ended, release, text: () => Buffer.concat(chunks).toString('utf8') };
}
