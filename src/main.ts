/** The entry point of the executable. It runs either the CLI or one of Muster's subprocesses. */
import type { Subprocess } from './lib/subprocess.ts';

/**
 * Each import is dynamic, so that it loads only when needed, and uses a literal path, so that the
 * bundler includes it in the executable.
 */
const subprocesses: Readonly<Record<Subprocess, () => Promise<unknown>>> = {
  __daemon: async () => (await import('./daemon/process.ts')).runAsProcess(process.argv.slice(3)),
  __privileged: async () =>
    (await import('./privileged/main.ts')).runPrivileged(process.argv.slice(3)),
  __certificates: () => import('./cluster/pki/x509/helper.ts'),
  __terminal: () => import('./drivers/pty/helper.ts'),
  __accounts: () => import('./accounts/pam/helper.ts'),
  __output: () => import('./drivers/process/confined/copy-output.ts'),
  __supervisor: async () => {
    const { runSupervisor } = await import('./drivers/portable/supervisor.ts');
    // oxlint-disable-next-line eslint/no-restricted-properties -- the entry point of the supervisor
    await runSupervisor(process.argv.slice(3), process.env);
    // oxlint-disable-next-line eslint/no-restricted-properties -- the driver waits for the process to exit
    process.exit(0);
  },
  __sockets: async () =>
    (await import('./drivers/network/projects/socket-helper.ts')).runSocketHelper(
      process.argv.slice(3),
    ),
  __connect: async () =>
    (await import('./drivers/network/connect-inside.ts')).sendLoopbackSocket(
      Number(process.argv[3]),
    ),
  __snapshot: () => import('./storage/confined/snapshot-main.ts'),
  __files: () => import('./storage/confined/main.ts'),
  __image: () => import('./drivers/images/confined/helper.ts'),
  __mounts: () => import('./drivers/oci/mount-helper.ts'),
  __registry: () => import('./drivers/images/registry-helper.ts'),
  __scan: () => import('./daemon/scan/main.ts'),
  __program: async () => {
    const { buildAsProcess } = await import('./install/build-executable.ts');
    // oxlint-disable-next-line eslint/no-restricted-properties -- the entry point of the build process
    await buildAsProcess(process.argv.slice(3), process.env);
  },
  __store: async () => (await import('./controllers/store-migration/main.ts')).runStoreCopy(),
  __upgrade: async () => {
    const { runUpgrade } = await import('./daemon/upgrade/main.ts');
    // oxlint-disable-next-line eslint/no-restricted-properties -- a step may leave child processes running
    process.exit(await runUpgrade(process.argv.slice(3)));
  },
  __backup: () => import('./controllers/backups/main.ts'),
  __command: () => import('./web/command-process/main.ts'),
  __slurm: async () => {
    const { runSlurmCommand } = await import('./compat/slurm/cli/program.ts');
    const { currentProcessContext } = await import('./cli/environment.ts');
    // oxlint-disable-next-line eslint/no-restricted-properties -- a command may leave handles open
    process.exit(await runSlurmCommand(process.argv.slice(3), currentProcessContext(null)));
  },
  __gateway: async () => (await import('./gateway/main.ts')).runGateway(process.argv[3] ?? ''),
  __memory: async () => {
    const { runMemory } = await import('./memory/main.ts');
    await runMemory(process.argv[3] ?? '', process.argv[4] === 'gpu' ? 'gpu' : 'mem');
  },
};

const [firstArgument = ''] = process.argv.slice(2);
if (isSubprocess(firstArgument)) await subprocesses[firstArgument]();
else {
  const { runCommandLine } = await import('./cli/command-line.ts');
  const { currentProcessContext: ownProcess } = await import('./cli/environment.ts');
  const environment = ownProcess({
    daemon: () => import('./daemon/main.ts'),
    root: () => import('./daemon/drop-privileges.ts'),
    commands: () => import('./daemon/commands.ts'),
    openHandover: async (...args) =>
      (await import('./storage/handover-client.ts')).openHandover(...args),
    config: () => import('./daemon/config.ts'),
  });
  const exitCode = await runCommandLine(process.argv.slice(2), environment);
  // oxlint-disable-next-line eslint/no-restricted-properties -- a command may leave handles open
  process.exit(exitCode);
}

function isSubprocess(text: string): text is Subprocess {
  return Object.hasOwn(subprocesses, text);
}
