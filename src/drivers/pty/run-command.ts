import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { Socket } from 'node:net';
import { clearTimeout, setTimeout } from 'node:timers';
import { sendSignal } from '../../lib/system/process-table.ts';
import { parentOfNamespace } from './libc.ts';
import type { CommandDescriptor, TerminalCommand } from './ports.ts';

/** What is kept of its last words. */
const saidLengthMax = 2000;

/**
 * What the command finds open from descriptor 3 on; those that are numbers are to be closed here afterwards.
 */
export function openDescriptors({ descriptors = [] }: TerminalCommand): (number | 'pipe')[] {
  return descriptors.map(openDescriptor);
}

function openDescriptor(descriptor: CommandDescriptor): number | 'pipe' {
  if (descriptor.kind === 'text') return 'pipe';
  if (descriptor.kind === 'file') return openSync(descriptor.path, 'r');
  const own = openSync(`/proc/${descriptor.pid}/ns/user`, 'r');
  try {
    return parentOfNamespace(own);
  } finally {
    closeSync(own);
  }
}

/** Tells the command what it reads from its pipes. */
export function tellTexts({ descriptors = [] }: TerminalCommand, child: ChildProcess): void {
  descriptors.forEach((descriptor, index) => {
    const stream = child.stdio[index + 3];
    if (descriptor.kind !== 'text' || !(stream instanceof Socket)) return;
    stream.on('error', () => undefined).end(descriptor.text);
  });
}

/**
 * Runs it without a terminal. Null: it ended with 0; else why not, in its own last words if it has any. What
 * it has started and left behind goes on.
 *
 * @throws the system's error when it cannot be started
 */
export async function runCommand(
  command: TerminalCommand,
  timeoutMs: number,
): Promise<string | null> {
  const [program, ...args] = command.argv;
  const opened = openDescriptors(command);
  const { promise, resolve, reject } = Promise.withResolvers<string | null>();
  const child = spawn(program, args, {
    cwd: command.directory,
    env: command.env,
    // A new session keeps the command from signalling the daemon's process group or opening its terminal.
    detached: true,
    stdio: ['ignore', 'pipe', 'pipe', ...opened],
  });
  for (const fd of opened) if (typeof fd === 'number') closeSync(fd);
  let said = '';
  const hear = (text: Buffer) => {
    said = `${said}${text}`.slice(-saidLengthMax);
  };
  child.stdout?.on('data', hear);
  child.stderr?.on('data', hear);
  child.on('error', reject).on('exit', (status, signal) => {
    const [line = ''] = said.trimEnd().split('\n').slice(-1);
    const how = status === null ? `was ended by ${signal}` : `ended with status ${status}`;
    resolve(status === 0 ? null : `its check ${how}${line === '' ? '' : `: ${line.slice(-200)}`}`);
  });
  tellTexts(command, child);
  const late = setTimeout(() => {
    resolve(`its check did not end within ${timeoutMs / 1000} s`);
    if (child.pid !== undefined) sendSignal(-child.pid, 'SIGKILL');
  }, timeoutMs);
  return await promise.finally(() => {
    clearTimeout(late);
    child.stdout?.destroy();
    child.stderr?.destroy();
  });
}
