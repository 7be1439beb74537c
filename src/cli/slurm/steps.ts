/**
 * Carries the steps of a multi-node job to its other nodes, through the step server.
 *
 * - `serve` runs on every node but the first, until its last connection has closed.
 * - `hold` runs on the first node, and keeps a connection to each server for as long as the script runs.
 * - `run RANK COMMAND…` runs a command on that node.
 */
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { definedVariables } from '../../apps/slurm/model/allocation.ts';
import { isNodeVariable } from '../../apps/slurm/model/environment.ts';
import type { Cli } from '../cli.ts';
import { connect, connectWhenReady, loadJob, runStep, serveSteps } from '../steps/step-server.ts';

/** Resolves with the exit code. */
export async function runStepCommand(
  { env, out }: Cli,
  [mode, rank = env['MUSTER_SLURM_RANK'], ...command]: readonly string[],
): Promise<number> {
  const job = await loadJob({
    privateKey: readFileSync(`${env['MUSTER_SLURM_BIN']}/key.pem`),
    port: Number(env['MUSTER_SLURM_PORT']),
    isStopping: () => existsSync(`${env['MUSTER_SLURM_BIN']}/stopping`),
  });
  const addresses = env['MUSTER_SLURM_ADDRESSES']?.split(',') ?? [];
  const host = addresses[Number(rank)] ?? '';
  const variables = (isOfNode: boolean) =>
    definedVariables(
      Object.fromEntries(
        Object.entries(env).filter(([name]) => isNodeVariable(name, env) === isOfNode),
      ),
    );
  if (mode === 'run') {
    const request = { command, directory: process.cwd(), env: variables(false) };
    return await runStep(job, { client: await connect(job, host), host }, request);
  }
  if (mode === 'serve') await serveSteps(job, { address: host, env: variables(true) });
  else {
    const clients = await Promise.all(addresses.slice(1).map((it) => connectWhenReady(job, it)));
    await out.write('ready\n');
    await Promise.allSettled(clients.map((client) => once(client, 'close')));
  }
  return 0;
}
