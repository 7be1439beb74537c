/** `sbatch`: submits a script. */

import { existsSync } from 'node:fs';
import { basename, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { optionTables, variableAliases } from '../../apps/slurm/model/manual.ts';
import {
  declaredOptions,
  directivesOf,
  type Options,
  parseOptions,
} from '../../apps/slurm/model/options.ts';
import { invalid } from '../../apps/slurm/model/values.ts';
import { retryWhileUnavailable } from '../../client/reconnecting.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { isArrayId } from '../../lib/ids.ts';
import type { Cli } from '../cli.ts';
import { readTextArgument } from '../prompt.ts';
import { isInJob, type SlurmCommand, usage } from './command.ts';
import { fitToCluster, jobVariablesHelp, submit } from './submit.ts';

/** A job's token cannot use the endpoints that wait for a task, so `--wait` polls inside a job. */
const pollMs = 2000;

export const sbatch: SlurmCommand = {
  operands: '[SCRIPT [ARGUMENT...]]',
  epilogue: jobVariablesHelp,
  async run(cli, given, [file, ...args]) {
    const { wrap } = given;
    if (wrap !== undefined && file !== undefined)
      throw invalid('Script arguments not permitted with --wrap option');
    const script = wrap === undefined ? await readScript(file) : `#!/bin/sh\n${wrap}\n`;
    const requested = usage(() => {
      const directives = parseOptions(
        optionTables.sbatch,
        wrap === undefined ? directivesOf(script) : [],
      );
      if (directives.operands.length > 0)
        throw invalid(`Invalid directive found in batch script: ${directives.operands[0]}`);
      return override(override(directives.options, optionsFromVariables(cli.env)), given);
    });
    const options = await fitToCluster(cli, requested);
    const { output = 'array' in options ? 'slurm-%A_%a.out' : 'slurm-%j.out' } = options;
    const { id, work_id: workId } = await submit(cli, 'sbatch', options, {
      name: wrap === undefined ? basename(file ?? 'sbatch') : 'wrap',
      script,
      args,
      variables: {
        ENVIRONMENT: 'BATCH',
        MUSTER_SLURM_COMMAND: file && resolve(file),
        MUSTER_SLURM_INPUT: fileOf(options['input']),
        MUSTER_SLURM_OUTPUT: fileOf(output),
        MUSTER_SLURM_ERROR: fileOf(options['error']),
        MUSTER_SLURM_REQUEUE: mayRequeue(options, script) ? '1' : '0',
      },
    });
    if ('parsable' in options) await cli.out.write(`${id}\n`);
    else if (!('quiet' in options)) await cli.out.write(`Submitted batch job ${id}\n`);
    return 'wait' in options ? await waitFor(cli, id, workId) : 0;
  },
};

/**
 * A requeued job of Snakemake 7 takes its half-written outputs for complete, and succeeds. After NODE_FAIL,
 * Snakemake deletes them instead. Slurm leaves the default to each site.
 */
function mayRequeue(options: Options, script: string): boolean {
  if ('no-requeue' in options) return false;
  return 'requeue' in options || !/-m snakemake .*--target-jobs /.test(script);
}

const fileOf = (pattern: string | undefined) => (pattern === 'none' ? '/dev/null' : pattern);

async function readScript(file = '/dev/stdin'): Promise<string> {
  if (file !== '/dev/stdin' && !existsSync(file)) throw invalid(`Unable to open file ${file}`);
  const script = await readTextArgument(file === '/dev/stdin' ? '-' : file);
  if (!script.startsWith('#!'))
    throw invalid('the script has no interpreter line', 'start it with a line such as #!/bin/sh');
  // The kernel's limit for a variable includes its name.
  const bytesMax = taskLimits.argumentBytesMax - 1024;
  if (Buffer.byteLength(script) <= bytesMax) return script;
  throw invalid(
    `the script must have at most ${bytesMax} bytes`,
    'submit a short script that runs it',
  );
}

function override(earlier: Options, later: Options): Options {
  const { 'no-requeue': _replaced, ...others } = earlier;
  return { ...('requeue' in later ? others : earlier), ...later };
}

/** Reads variables such as `SBATCH_PARTITION`. */
function optionsFromVariables(env: Options): Options {
  const names = Object.keys(env).filter((name) => name.startsWith('SBATCH_'));
  return Object.fromEntries(
    names.flatMap((variable) => {
      const name = variable.slice('SBATCH_'.length).toLowerCase().replaceAll('_', '-');
      const option = declaredOptions(optionTables.sbatch).find(
        ({ long }) => long === (variableAliases[name] ?? name),
      );
      if (!option) return [];
      return option.kind || !/^(0|no)$/i.test(env[variable] ?? '')
        ? [[option.long, env[variable]]]
        : [];
    }),
  );
}

/**
 * Resolves with the highest exit code. A job that ended in another way counts as 1. A node reports the
 * exit code 128 + n as signal n, and a script ends with that code far more often than its shell is killed.
 */
async function waitFor(cli: Cli, id: number, workId: string): Promise<number> {
  const route = isArrayId(workId) ? 'GET /arrays/:id/wait' : 'GET /tasks/:id/wait';
  const { exitOf, findJobs } = await import('./jobs.ts');
  const poll = async () => {
    if (!isInJob(cli)) return (await cli.request(route, { id: workId })).ended_at !== null;
    await delay(pollMs);
    return (await findJobs(cli, { jobs: String(id) }, { active: true })).length === 0;
  };
  for (let hasEnded = false; !hasEnded;)
    hasEnded = await retryWhileUnavailable(poll, `job ${id}`, Infinity);
  const jobs = await findJobs(cli, { jobs: String(id) });
  return jobs.reduce((highest, job) => {
    const [code, signal] = exitOf(job);
    const status = job.state === 'FAILED' && job.signal ? 128 + signal : code;
    return Math.max(highest, status, Number(job.state !== 'COMPLETED'));
  }, 0);
}
