/** Selects the environment variables that follow a job or a step to another node. */
import { quoteWord } from '../../../core/tasks/arrays/model/placeholders.ts';
import { interfaceVariables } from '../../../domain/tasks/multi-node.ts';
import { definedVariables } from './allocation.ts';
import type { Options } from './options.ts';

const gpuVariable = /^(\w+_VISIBLE_DEVICES|GPU_DEVICE_ORDINAL|ZE_AFFINITY_MASK|SLURM_JOB_GPUS)$/;
/** Variables that hold Muster's credentials, or that describe the submitting machine or another job. */
const submitterVariable =
  /^(MUSTER_(?!SLURM_(WRITABLE|NODE_TIMEOUT)$).*|SLURMD?_(?!TMPDIR$).*|TMPDIR|PWD|OLDPWD|SHLVL|_|XDG_RUNTIME_DIR)$/;
/** See `cpuVariables`. */
const threadVariable = /^((OMP|RAYON|JULIA)_NUM_THREADS|GOMAXPROCS|PYTHON_CPU_COUNT)$/;

/** Whether a variable in a job has a value that is valid only on its node. */
export function isNodeVariable(name: string, env: Options): boolean {
  const { MUSTER_SLURM_INTERFACE: device, MUSTER_SLURM_ADDRESSES: addresses = '' } = env;
  return (
    /^(MUSTER_(?!SLURM_(PART|LIMITS)$).*|SLURMD_NODENAME|HOSTNAME)$/.test(name) ||
    gpuVariable.test(name) ||
    interfaceVariables(device, addresses.split(','))[name] === env[name]
  );
}

function isInherited(name: string, env: Options): boolean {
  const { MUSTER_API_KEY: key, MUSTER_CPUS: cpus, [name]: value } = env;
  if (submitterVariable.test(name) || (key && value?.includes(key))) return false;
  // A job that another job submits gets the defaults for its own CPUs and its own node.
  if (threadVariable.test(name) && value === cpus) return false;
  return name.startsWith('MUSTER_') || !isNodeVariable(name, env);
}

/**
 * Applies `--export` to the caller's environment. Exported Bash functions, such as `module`, have names that
 * a spec cannot hold, so they become arguments for env(1).
 */
export function exportedVariables(list: string, env: Options): Record<string, string> {
  const entries = list.match(/(?:"[^"]*"|'[^']*'|[^,])+/g) ?? [];
  const isAll = entries.some((entry) => /^all$/i.test(entry));
  const names = (isAll ? Object.keys(env) : ['HOME', 'USER', 'LOGNAME', 'SHELL']).filter((name) =>
    isInherited(name, env),
  );
  const variables = [
    ...names.filter((name) => /^[A-Za-z_]\w*$/.test(name)),
    ...entries.filter((entry) => !/^(all|none|nil)$/i.test(entry)),
  ].map((entry) => {
    const [name = '', value = env[name]] = entry.replace(/^(["'])(.*)\1$/s, '$2').split(/=(.*)/s);
    return [name, value] as const;
  });
  const functions = names
    .filter((name) => /^BASH_FUNC_.+(%%|\(\))$/.test(name))
    .map((name) => quoteWord(`${name}=${env[name]}`));
  return definedVariables({
    ...Object.fromEntries(variables),
    MUSTER_SLURM_FUNCTIONS: functions.join(' ') || undefined,
    // As in Slurm, a job that inherits no environment gets that of a login shell.
    MUSTER_SLURM_LOGIN: isAll || /^nil$/i.test(list) ? undefined : 1,
  });
}
