import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';

const surroundings = fileURLToPath(new URL('environment.ts', import.meta.url));

/** A program that tells when its work has begun, and has to clean up. */
async function interrupted(cleanUp: string): Promise<{ said: string; signal: string | null }> {
  const source = `
    import { cleaningUp } from ${JSON.stringify(surroundings)};
    await cleaningUp(null, async (signal) => {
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

test('Ctrl-C ends the command once its work has cleaned up', async () => {
  const { said, signal } = await interrupted(`console.log('cleaned up');`);
  assert.deepEqual({ said, signal }, { said: 'at work\ncleaned up\n', signal: 'SIGINT' });
});

test('Ctrl-C ends the command also when its work does not end', async () => {
  const { said, signal } = await interrupted('await new Promise(() => {});');
  assert.deepEqual({ said, signal }, { said: 'at work\n', signal: 'SIGINT' });
});
