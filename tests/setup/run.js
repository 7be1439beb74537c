/** Runs commands for the test runner, and finds and stops the processes that they leave behind. */
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';

/** Maximum output retained per command. Older output is dropped. */
const outputBytesMax = 16 << 20;
/** Grace period between SIGTERM and SIGKILL. */
const graceMs = 5000;
/** Time allowed for child processes to exit after their parent. */
const lingerMs = 1000;
/** Time allowed for leftover processes to close the command's output pipes. */
const outputMs = 10_000;
/**
 * Environment variable that tags a command's descendants, even those that leave its process group.
 */
const runIdVariable = 'TEST_RUN_ID';
/** The tags of the commands that are running. */
const activeRunIds = new Set();
/** Once true, no new commands start. */
let isStopping = false;

/**
 * @typedef {object} CommandResult
 * @property {number} exitCode 1 if the command was killed by a signal or could not be started
 * @property {string} output interleaved stdout and stderr
 * @property {readonly string[]} leftovers command lines of leftover processes, which have been stopped
 */

/**
 * Runs one command in a new process group, without standard input. Never rejects.
 *
 * @param {string} program
 * @param {readonly string[]} args
 * @param {{ env: NodeJS.ProcessEnv, minutesMax: number, cwd?: string }} options
 * @returns {Promise<CommandResult>}
 */
export async function run(program, args, { env, minutesMax, cwd }) {
  // The process is about to exit, so this promise never needs to settle.
  if (isStopping) return new Promise(() => {});
  const runId = randomUUID();
  activeRunIds.add(runId);
  const child = spawn(program, args, {
    env: { ...env, [runIdVariable]: runId },
    stdio: ['ignore', 'pipe', 'pipe'],
    detached: true,
    ...(cwd === undefined ? {} : { cwd }),
  });
  const output = collect(child);
  const timeout = setTimeout(() => {
    output.add(`\ntimed out after ${minutesMax} minutes\n`);
    void stop([runId]);
  }, minutesMax * 60_000);
  /** @type {number} */
  const exitCode = await new Promise((resolve) => {
    child.on('error', (error) => {
      output.add(`cannot start ${program}: ${error.message}\n`);
      resolve(1);
    });
    child.on('exit', (code) => resolve(code ?? 1));
  });
  clearTimeout(timeout);
  const leftovers = await lingering([runId]);
  if (leftovers.length > 0) await stop([runId]);
  const release = setTimeout(() => {
    leftovers.push('an unknown process that holds the output pipes open');
    output.release();
  }, outputMs);
  await output.ended;
  clearTimeout(release);
  activeRunIds.delete(runId);
  return { exitCode, output: output.text(), leftovers };
}

/** Stops all running commands and their descendants, with SIGTERM and then SIGKILL. */
export function stopAll() {
  isStopping = true;
  return stop([...activeRunIds]);
}

/** @param {readonly string[]} runIds */
async function stop(runIds) {
  signalAll(runIds, 'SIGTERM');
  const killAt = Date.now() + graceMs;
  while (taggedProcesses(runIds).length > 0) {
    if (Date.now() > killAt) signalAll(runIds, 'SIGKILL');
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

/**
 * Returns the command lines of tagged processes that do not exit within `lingerMs`.
 *
 * @param {readonly string[]} runIds
 */
async function lingering(runIds) {
  const giveUpAt = Date.now() + lingerMs;
  let found = taggedProcesses(runIds);
  while (found.length > 0 && Date.now() < giveUpAt) {
    await new Promise((resolve) => setTimeout(resolve, 50));
    found = taggedProcesses(runIds);
  }
  return found.map(({ commandLine }) => commandLine);
}

/**
 * @param {readonly string[]} runIds
 * @param {NodeJS.Signals} signal
 */
function signalAll(runIds, signal) {
  for (const { pid } of taggedProcesses(runIds)) {
    try {
      process.kill(pid, signal);
    } catch {
      // The process has already exited.
    }
  }
}

/**
 * Finds tagged processes through /proc. Finds nothing on systems other than Linux.
 *
 * @param {readonly string[]} runIds
 */
function taggedProcesses(runIds) {
  const entries = new Set(runIds.map((runId) => `${runIdVariable}=${runId}`));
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
