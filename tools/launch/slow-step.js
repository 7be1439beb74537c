/** Runs the programs that the launcher waits for. */
import { execFile } from 'node:child_process';

/** As in src/lib/reminders.ts, which Node.js cannot load. */
export const reminderSeconds = 8;

/**
 * Runs a program, and meanwhile prints lines such as `muster: still installing (16 s)`. Never rejects.
 *
 * @param {string} activity
 * @param {readonly [program: string, ...args: string[]]} command
 * @param {{ cwd: string, env?: NodeJS.ProcessEnv, timeout?: number }} options
 * @returns {Promise<{ error: import('node:child_process').ExecException | null, output: string }>}
 */
export function runSlowStep(activity, [program, ...args], options) {
  let seconds = 0;
  const timer = setInterval(() => {
    seconds += reminderSeconds;
    console.error(`muster: still ${activity} (${seconds} s)`);
  }, reminderSeconds * 1000);
  return new Promise((resolve) => {
    execFile(program, args, { ...options, maxBuffer: 16 << 20 }, (error, stdout, stderr) => {
      clearInterval(timer);
      resolve({ error, output: `${stdout}${stderr}` });
    }).stdin?.end();
  });
}
