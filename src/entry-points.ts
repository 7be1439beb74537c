/**
 * Loads the module of each subprocess. The bundler follows only literal paths, so `npm run docs` generates
 * this file from src/lib/subprocess-table.ts.
 */
export const entryPoints = {
  __daemon: () => import('./daemon/process.ts'),
  __privileged: () => import('./privileged/main.ts'),
  __gateway: () => import('./gateway/main.ts'),
  __memory: () => import('./memory/main.ts'),
  __files: () => import('./storage/confined/main.ts'),
  __snapshot: () => import('./storage/confined/snapshot-main.ts'),
  __output: () => import('./drivers/process/confined/copy-output.ts'),
  __registry: () => import('./drivers/images/registry-helper.ts'),
  __image: () => import('./drivers/images/confined/helper.ts'),
  __mounts: () => import('./drivers/oci/mount-helper.ts'),
  __terminal: () => import('./drivers/pty/helper.ts'),
  __accounts: () => import('./accounts/pam/helper.ts'),
  __upgrade: () => import('./daemon/upgrade/main.ts'),
  __program: () => import('./install/build-executable.ts'),
  __scan: () => import('./daemon/scan/main.ts'),
  __certificates: () => import('./cluster/pki/x509/helper.ts'),
  __store: () => import('./controllers/store-migration/main.ts'),
  __backup: () => import('./controllers/backups/main.ts'),
  __command: () => import('./web/command-process/main.ts'),
  __supervisor: () => import('./drivers/portable/supervisor.ts'),
  __sockets: () => import('./drivers/network/projects/socket-helper.ts'),
  __connect: () => import('./drivers/network/connect-inside.ts'),
  __slurm: () => import('./compat/slurm/cli/program.ts'),
};
