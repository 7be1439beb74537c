import type { Subprocess } from './lib/executable.ts';

/**
 * The program: the command line of a person, and each part of Muster that is a process of its own. All is
 * loaded by its literal name, so that it can be built into one file, and only when it is needed.
 */
const parts: Readonly<Record<Subprocess, () => Promise<unknown>>> = {
  __daemon: async () => (await import('./daemon/main.ts')).runAsProcess(process.argv.slice(3)),
  __certificates: () => import('./cluster/pki/x509/helper.ts'),
  __terminal: () => import('./drivers/pty/helper.ts'),
  __accounts: () => import('./accounts/pam/helper.ts'),
  __output: () => import('./drivers/process/copy-output.ts'),
  __program: async () => {
    const { buildAsProcess } = await import('./install/build-executable.ts');
    await buildAsProcess(process.argv.slice(3));
  },
  __gateway: async () => (await import('./gateway/main.ts')).runGateway(process.argv[3] ?? ''),
  __memory: async () => {
    const { runMemory } = await import('./memory/main.ts');
    await runMemory(process.argv[3] ?? '', process.argv[4] === 'gpu' ? 'gpu' : 'mem');
  },
};

const [word = ''] = process.argv.slice(2);
if (isPart(word)) await parts[word]();
else {
  const { runCommandLine } = await import('./cli/command-line.ts');
  const { ownProcess } = await import('./cli/environment.ts');
  const surroundings = ownProcess({
    daemon: () => import('./daemon/main.ts'),
    commands: () => import('./daemon/commands.ts'),
    config: () => import('./daemon/config.ts'),
  });
  const exitCode = await runCommandLine(process.argv.slice(2), surroundings);
  // oxlint-disable-next-line eslint/no-restricted-properties -- a command may have left something open
  process.exit(exitCode);
}

function isPart(text: string): text is Subprocess {
  return Object.hasOwn(parts, text);
}
