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
  compose: muster deploy -f compose.yaml
  build: muster deploy, with a build section in compose.yaml
  pull: muster deploy --pull
  kill scancel: muster stop
  start: muster services start
  rm delete remove: muster tasks remove, muster services remove or muster projects remove
  describe scontrol: muster show
  get squeue sacct: muster ps
  port port-forward: muster forward
  stats: muster nodes top
  info: muster status
  images image: muster df --verbose
  sinfo: muster nodes
  srun: muster run
  salloc: muster run -it
  sbatch: muster run --detach, or sbatch itself after muster slurm install ~/.local/bin
  passwd: muster users passwd
  scp rsync: muster cp
`);

/** A suggestion applies only to commands that have the flag with which it starts. */
export const equivalentFlags = table(`
  --json: --format json
  --env-file: --env-from
  -v: --volume NAME:PATH, or --mount for a directory of the node
  -w -D --chdir: --workdir
  -m --mem --mem-per-cpu: --memory
  -c --cpus-per-task: --cpus
  -G --gres --gpu --gpus-per-node --gpus-per-task: --gpus N
  --net: --network, or --host-network
  --time: --timeout, as in 1h30m
  --stop-timeout: --grace
  --pids-limit: --pids
  --health-cmd: --health cmd:COMMAND
  -J --job-name: --name
  -N: --nodes
  -a: --array
  --ntasks --ntasks-per-node: --processes-per-node
  -C --constraint --partition --nodelist --exclude: --on SELECTOR
  --dependency: --after TASK:ok
  --begin: --at
  --halt: --fail-fast
  --requeue: --retries
  --mail-type --mail-user: --notify
  --export: --env
  --pty: --tty
  --interactive: --stdin
  --force: --yes
  --previous: --attempt
  --scale: --replicas
`);

/** Flags whose effect is the default, by command. */
export const needlessFlags = table(`
  run/--rm: nothing of a container remains after its task
  deploy/--build: an image is built whenever its context has changed
`);
