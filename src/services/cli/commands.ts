import {
  choiceOption,
  group,
  leaf,
  type MusterCommand,
  parseNumber,
  type Run,
} from '../../cli/command.ts';
import { limits } from '../../lib/limits.ts';
import { defineInputs, definePlace, defineResources } from '../../tasks/cli/run-commands.ts';

const replicasRange = { min: 0, max: limits.serviceReplicasMax };

/** `muster deploy`, `muster services`: work that is kept running, and can be opened by name. */
export function define(program: MusterCommand, run: Run): void {
  defineDeploy(program, run);
  defineForward(program, run);
  const services = group(program, 'services', 'work that is kept running');
  const actions = () => import('./actions.ts');

  leaf(services, 'list', 'list the services', [
    ['muster services list', 'how they are, and where to open them'],
  ]).guestAction(run(async () => (await actions()).listServices));

  leaf(services, 'show <service>', 'show everything about a service, with its replicas', [
    ['muster services show web', 'also why one does not get ready'],
  ]).guestAction(run(async () => (await actions()).showService));

  defineLogs(services, run);

  leaf(services, 'scale <service> <replicas>', 'say how many replicas there should be', [
    ['muster services scale web 3', 'on as many machines as there are'],
  ]).guestAction(run(async () => (await actions()).scaleService));

  const update = leaf(services, 'update <service> [command...]', 'change something about it', [
    ['muster services update web --memory 1g', 'the rest stays as it is'],
    ['muster services update web --env LEVEL=debug', 'so do other variables'],
    ["muster services update web -- ./server2 '$PORT'", 'another program'],
  ]);
  defineService(update);
  update.guestAction(
    run(async () => (await actions()).updateService),
    '--env-from',
    '--input',
  );

  leaf(services, 'export [services...]', 'print the configuration of a proxy, or for Kubernetes', [
    [
      'muster services export web --format caddy --domain example.org',
      'opens https://web.example.org to the internet',
    ],
    ['muster services export --format kubernetes | kubectl apply -f -', 'for who outgrows this'],
  ])
    .addOption(
      choiceOption('--format <format>', 'for what', [
        ...['caddy', 'haproxy', 'kubernetes'],
      ]).makeOptionMandatory(),
    )
    .option('--domain <domain>', 'below which people find them')
    .guestAction(run(async () => (await import('../export/cli/export.ts')).exportServices));

  const changes = [
    ['restart', 'replace the replicas one after the other'],
    ['stop', 'end its replicas, and keep what it is'],
    ['start', 'start a stopped service'],
  ] as const;
  for (const [name, does] of changes) {
    leaf(services, `${name} <service>`, does, [[`muster services ${name} web`, does]]).guestAction(
      run(async () => (await actions()).change(name)),
    );
  }

  defineRollback(services, run);

  leaf(services, 'remove <service>', 'end a service for good', [
    ['muster services remove web', 'asks before it does'],
    ['muster services remove web --yes', 'does not ask'],
  ])
    .option('-y, --yes', 'do not ask')
    .guestAction(run(async () => (await actions()).removeService));
}

function defineRollback(services: MusterCommand, run: Run): void {
  leaf(services, 'rollback <service>', 'go back to what it was before the last change', [
    ['muster services rollback web', 'twice: back to where it was'],
    ['muster services rollback web --to 3', 'an earlier version; see: muster services show web'],
  ])
    .number('--to <version>', 'a certain earlier version', { min: 1, max: 1_000_000_000 })
    .guestAction(run(async () => (await import('./actions.ts')).rollBack));
}

function defineLogs(services: MusterCommand, run: Run): void {
  leaf(services, 'logs [service]', 'print what a service writes, or who has asked it for what', [
    ['muster services logs web', 'what its replicas have written'],
    ['muster services logs web --follow', 'and what they write from now on'],
    ['muster services logs --access -f', 'requests to all services, through all nodes'],
  ])
    .option('-f, --follow', 'go on until ctrl-c')
    .option(
      '--access',
      'the requests instead: time, service, visitor, what, status, bytes, time, node',
    )
    .number('-n, --lines <n>', 'so many of the last requests (default: 100)', {
      min: 1,
      max: limits.accessLinesMax,
    })
    .guestAction(run(async () => (await import('./actions.ts')).serviceLogs));
}

function defineForward(program: MusterCommand, run: Run): void {
  leaf(program, 'forward <service> [port]', 'open a port of a service, or of a task, here', [
    ['muster forward db 5432', 'then: psql -h localhost'],
    ['muster forward web', 'on a free port, which it prints'],
    ['muster forward 01hf3k 8888 --port admin', 'a certain port of a running task'],
  ])
    .option('-p, --port <name>', 'which port of it (default: the first)')
    .action(run(async () => (await import('../../tasks/terminals/cli/forward.ts')).forward));
}

/** Flags of whatever says what a service is. */
function defineService(command: MusterCommand): void {
  command
    .optionsGroup('The service:')
    .repeated('--expose <port>', 'a private port, reachable only with --link')
    .option(
      '--health <check>',
      'http:/PATH, cmd:COMMAND, or tcp (default: its port accepts connections)',
    )
    .duration('--health-start <duration>', 'time to get healthy (default: 2m)')
    .duration('--grace <duration>', 'time to end in peace (default: 10s)')
    .option('-d, --detach', 'do not wait until it is ready');
  definePlace(command);
  defineResources(command);
  defineInputs(command);
}

function defineDeploy(program: MusterCommand, run: Run): void {
  const command = leaf(program, 'deploy [name] [command...]', 'start a service, or change it', [
    ["muster deploy web --port http -- python3 -m http.server '$PORT'", 'then: https://web.local'],
    ['muster deploy web --replicas 3 --port http -- ./server', 'on three machines, if there are'],
    ['muster deploy api --port 8080 --health http:/ready -- ./api', 'one that knows its port'],
    ['muster deploy site --image nginx:1 --port 80', 'a container image'],
    ['muster deploy db --publish 5432:tcp -- ./db', 'no HTTP: port 5432 of every node'],
    ['muster deploy db --expose 5432 -- ./db', 'private: only for --link db:5432'],
    ['muster deploy bot --env TOKEN -- ./bot', 'one that nobody opens'],
    ['muster deploy -f compose.yaml', 'all of a Compose file; with names, these'],
  ]);
  defineService(command);
  command
    .optionsGroup('The service:')
    .valueOrWord('-r, --replicas <n>', 'how many of it, or each: one on each machine', {
      word: 'each',
      parse: (text) => parseNumber(text, replicasRange),
    })
    .repeated('--publish <port:tcp>', 'a port of every node that leads to it, for databases')
    .option('--adopt', 'take over services and volumes of another Compose project, or of none')
    .option('-f, --file <compose>', 'deploy the services of a Compose file');
  command.guestAction(
    run(async () => (await import('./actions.ts')).deploy),
    '--env-from',
    '--input',
    '--file',
  );
}
