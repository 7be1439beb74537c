/**
 * The step server of a job with `--mpi`, from which the other ranks get the command of their MPI daemon.
 * Rank 0 serves, and any other rank runs its arguments on rank 0. See src/core/worker/node/mpi.sh.
 */
import { errorText, toMusterError } from '../../lib/errors.ts';
import type { SubprocessMain } from '../../lib/subprocess-table.ts';
import { connectWhenReady, loadJob, runStep, serveSteps } from './step-server.ts';

/** How long a rank waits for rank 0 before it prints the likely cause. */
const silentMs = 30_000;

export const main: SubprocessMain = async (
  command,
  { MUSTER_STEP_KEY: privateKey = '', ...env },
) => {
  const { MASTER_ADDR: host = '', MASTER_PORT: port } = env;
  try {
    const job = await loadJob({ privateKey, port: Number(port), isStopping: () => false });
    if (env['MUSTER_RANK'] === '0') {
      const clientCount = Number(env['MUSTER_WORLD_SIZE']) - 1;
      await serveSteps(job, { address: host, env: env, clientCount });
      return 0;
    }
    const notice = `muster: waiting for rank 0 at ${host}:${port}; if it has started, check its firewall\n`;
    const timer = setTimeout(() => process.stderr.write(notice), silentMs);
    const client = await connectWhenReady(job, host);
    clearTimeout(timer);
    return await runStep(job, { client, host }, { command, directory: '/', env: {} });
  } catch (error) {
    const { suggestion } = toMusterError(error);
    process.stderr.write(`muster: ${errorText(error)}${suggestion ? `; ${suggestion}` : ''}\n`);
    return 1;
  }
};
