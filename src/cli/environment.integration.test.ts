/** Tests cleanup after Ctrl-C. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';

const modulePath = fileURLToPath(new URL('environment.ts', import.meta.url));

/** Runs a script, sends SIGINT once it has started working, and lets it run `cleanUp`. */
async function interrupted(cleanUp: string): Promise<{ said: string; signal: string | null }> {
  const source = `
    import { withInterruptCleanup } from ${JSON.stringify(modulePath)};
    await withInterruptCleanup(null, async (signal) => {
      console.log('at work');
      const timer = setInterval(() => {}, 1000);
      await new Promise((resolve) => signal.addEventListener('abort', resolve));
      ${cleanUp}
      clearInterval(timer);
      throw new Error('stopped');
    });
    console.log('went on');`;
  const child = spawn(process.execPath, ['-e', source], { stdio: ['ignore', 'pipe', 'inherit'] });
  let said = '';
  child.stdout.on('data', (bytes) => {
    if (said === '') child.kill('SIGINT');
    said += bytes;
  });
  const [, signal] = await once(child, 'close');
  return { said, signal };
}

test('Ctrl-C ends the command after it has cleaned up', async () => {
  const { said, signal } = await interrupted(`console.log('cleaned up');`);
  assert.deepEqual({ said, signal }, { said: 'at work\ncleaned up\n', signal: 'SIGINT' });
});

test('Ctrl-C ends the command even if its cleanup hangs', async () => {
  const { said, signal } = await interrupted('await new Promise(() => {});');
  assert.deepEqual({ said, signal }, { said: 'at work\n', signal: 'SIGINT' });
});
