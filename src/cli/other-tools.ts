/** What Muster calls the commands and flags of Docker and Slurm, for suggestions. */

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
  pause: muster stop NAME for a workload, or muster lend off for this machine
  unpause: muster start NAME for a workload, or muster lend on for this machine
  image: muster images, or muster prune
  rmi: muster prune, which deletes the unused images
  invite: muster users invite NAME, or muster nodes invite
  sftp: sftp NAME.muster, after muster ssh config >> ~/.ssh/config
  diff: muster deploy --dry-run, or muster apply --dry-run
  kill: muster exec NAME -- kill -s SIGNAL PID, or muster stop to end the work
  rerun: muster retry TASK
  salloc: muster run -it
  rsync: rsync -e 'muster ssh', or muster cp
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
  --all: --each
  --force: --yes
`);

/** Advice for flags of Docker and GNU parallel that matter and have no equivalent, as `COMMAND/FLAG`. */
export const unsupportedFlags = table(`
  stop/-t stop/--time stop/--timeout restart/-t down/-t down/--timeout: omit it; the grace period comes from --grace or stop_grace_period
  down/--rmi: omit it; to delete unused images, run: muster prune
  prune/--volumes: omit it; the command lists the unused volumes, and muster volumes remove deletes them
  run/-l run/--label deploy/--label: omit it; workloads have no labels
  run/--restart: for a service, use muster deploy; for a task, use --retries
  map/--joblog: omit it; muster tasks list --array ID has each item's node, time and exit code, and --reuse skips finished items
  map/--resume-failed map/--retry-failed: use --reuse, which runs only the items that are new, changed or failed
  map/--eta map/--bar map/--progress: omit it; a terminal shows the progress, and muster arrays list shows the time left
  map/--pipe map/--pipepart map/--pipe-part: split the input into files with split, and pass those as items with --keep-order
  cp/-a: omit it; modes and times are kept, and USER@NAME:PATH selects the owner
`);
