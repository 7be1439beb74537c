/** Runs a child process in place of the launcher. */
import { spawn } from 'node:child_process';
import { constants } from 'node:os';

/**
 * Emulates exec(2): runs a program on the same terminal, forwards signals to it and exits with its status.
 * Never rejects.
 *
 * The waiting process needs little private memory. Most of its resident memory is Node's executable, which
 * the kernel can evict.
 *
 * @param {string} program
 * @param {readonly string[]} args
 * @returns {Promise<void>} resolves when the program has exited and the exit code is set
 */
export function waitFor(program, args) {
  // Install the handlers before spawning, so that an early signal cannot orphan the child.
  const forwarded = /** @type {const} */ (['SIGTERM', 'SIGHUP']);
  for (const signal of forwarded) process.on(signal, () => child.kill(signal));
  // The terminal sends these signals to both processes. Let the child handle them.
  for (const signal of ['SIGINT', 'SIGQUIT']) process.on(signal, () => {});
  const child = spawn(program, args, { stdio: 'inherit' });

  return new Promise((resolve) => {
    child.on('error', (error) => {
      console.error(`muster: cannot start ${program}: ${error.message}`);
      process.exitCode = 3;
      resolve();
    });
    child.on('exit', (code, signal) => {
      process.exitCode = signal === null ? (code ?? 1) : 128 + constants.signals[signal];
      if (signal !== null) {
        // Die from the same signal, so that a shell or service manager sees the child's real
        // status.
        process.removeAllListeners(signal);
        process.kill(process.pid, signal);
      }
      resolve();
    });
  });
}
