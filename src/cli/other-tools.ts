/** What Muster calls the commands and flags of Docker, kubectl and Slurm, for suggestions. */

/** Parses lines of the form `SPELLING SPELLING: equivalent`. */
function table(text: string): ReadonlyMap<string, string> {
  return new Map(
    text
      .trim()
      .split('\n')
      .flatMap((line) => {
        const [spellings = '', equivalent = ''] = line.trim().split(/: (.*)/);
        return spellings.split(' ').map((spelling) => [spelling, equivalent] as const);
      }),
  );
}

export const equivalentCommands = table(`
  compose: muster deploy -f compose.yaml, or the same command beside that file
  build: muster deploy, with a build section in compose.yaml
  pause: muster stop for this project, or muster lend off for this machine
  unpause: muster start for this project, or muster lend on for this machine
  get: muster ps
  image: muster df --verbose
  diff: muster deploy --dry-run, or muster apply --dry-run
  kill: muster exec NAME -- kill -s SIGNAL PID, or muster stop to end the work
  salloc: muster run -it
  rsync: muster cp
`);

/**
 * Flags with several possible meanings, or with values that flag-spellings.ts cannot translate. A suggestion
 * applies only to commands that have the flag with which it starts.
 */
export const equivalentFlags = table(`
  -v: --volume NAME:PATH
  -w: --workdir PATH, or --on NODE
  -m --mem --mem-per-cpu: --memory
  -c: --cpus
  -G --gres --gpu --gpus-per-node --gpus-per-task: --gpus N
  --net: --network, or --host-network
  --time: --timeout, as in 1h30m
  --ntasks: --processes-per-node
  -C --constraint --partition --nodelist --exclude: --on SELECTOR
  --dependency: --after TASK:ok
  --begin: --at
  --halt: --fail-fast
  --requeue: --retries
  --mail-type --mail-user: --notify
  --export: --env
  --force: --yes
  --previous: --attempt
  --scale: --replicas
`);
