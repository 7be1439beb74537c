/** Command definitions for services. */

import { Option } from 'commander';
import { gatewayLimits } from '../../apps/gateway/limits.ts';
import { idleMsMax, idleMsMin } from '../../apps/gateway/model/idle.ts';
import { clusterRoles } from '../../domain/roles.ts';
import {
  choiceOption,
  durationOption,
  forEachName,
  group,
  leaf,
  type MusterCommand,
  parseNumber,
  type Run,
} from '../command.ts';
import { defineProjects } from '../compose/commands.ts';
import { defineComposeFlags } from '../compose/flags.ts';
import { defineGrants } from '../grants/commands.ts';
import { withLogFlags } from '../tasks/log-flags.ts';
import { defineInputs, definePlacementFlags, defineResources } from '../tasks/run-commands.ts';

const replicasRange = { min: 0, max: gatewayLimits.serviceReplicasMax };

export const perReplicaVolumes = [
  '--per-replica-volumes',
  'allow several replicas, each with separate volumes',
] as const;
const stateless = [
  '--stateless',
  'the files that a replica writes never hold the service on its node',
] as const;
const allowFlag = [
  '--allow <item>',
  'approve access that the plan names, or one of adopt, ignore-edits and storage-change',
] as const;

/** Defines `deploy`, `services` and `projects`. */
export function define(program: MusterCommand, run: Run): void {
  defineDeploy(program, run);
  defineProjects(program, run);
  const services = group(program, 'services', 'manage long-running services');
  const actions = () => import('./actions.ts');

  leaf(services, 'list', 'list services', [
    ['muster services list', 'state, ready replicas and URL'],
  ]).remoteAction(run(async () => (await actions()).listServices));

  leaf(services, 'show <service>', 'show a service’s details and replicas', [
    ['muster services show web', 'includes why a replica is not ready'],
  ]).remoteAction(run(async () => (await actions()).showService));

  leaf(services, 'history <service>', 'list the changes to a service', [
    ['muster services history web', 'who changed which fields, newest first'],
  ]).remoteAction(run(async () => (await import('./history.ts')).historyHandler('services')));

  leaf(services, 'outdated', 'show which images have an update', [
    ['muster services outdated', 'query the registries now; -q lists only the outdated services'],
    ['muster services outdated --every @daily', 'also check every night'],
  ])
    .option('--cached', 'show the result of the last check')
    .option('--every <cron>', 'check on this schedule, or "off"')
    .option('--zone <zone>', 'time zone of the schedule (default: that of this machine)')
    .remoteAction(run(async () => (await import('./outdated.ts')).showOutdated));

  defineLogs(services, run);

  leaf(services, 'scale <service> <replicas>', 'set the number of replicas', [
    ['muster services scale web 3', 'replicas are spread across nodes'],
  ])
    .option(...perReplicaVolumes)
    .option(...stateless)
    .remoteAction(run(async () => (await actions()).scaleService));

  const update = leaf(
    services,
    'update <service> [command...]',
    'change a service’s settings with a rolling update',
    [
      ['muster services update web --memory 1g', 'other settings are unchanged'],
      ['muster services update web --env LEVEL=debug', 'other variables are kept'],
      ["muster services update web -- ./server2 '$PORT'", 'change the command'],
    ],
  );
  defineService(update);
  update
    .optionsGroup('Service:')
    .option('--skip-backup', 'take no snapshot before an image changes')
    .repeated(
      '--unset <field>',
      'remove a field, such as env.LEVEL, secrets.TOKEN or volumes./data',
    )
    .optionsGroup('Placement:')
    .option('--no-allow-untrusted', 'use only trusted nodes from now on');
  update.remoteAction(
    run(async () => (await actions()).updateService),
    '--env-from',
    '--input',
  );

  leaf(services, 'restart <service>', 'restart a service, one replica at a time', [
    ['muster services restart web', 'restart a service, one replica at a time'],
    ['muster services restart web --without-data', 'after the loss of the node with its data'],
  ])
    .option(
      '--without-data',
      'start without the data that it has written, which stays in its volume',
    )
    .remoteAction(run(async () => (await actions()).serviceActionHandler('restart')));

  const changes = [
    ['stop', 'stop a service’s replicas but keep its definition'],
    ['start', 'start a stopped service'],
  ] as const;
  for (const [name, summary] of changes) {
    leaf(services, `${name} <service>`, summary, [
      [`muster services ${name} web`, summary],
    ]).remoteAction(run(async () => (await actions()).serviceActionHandler(name)));
  }

  defineRollback(services, run);

  defineGrants(services, 'service', run);

  leaf(services, 'remove <service...>', 'permanently remove a service', [
    ['muster services remove web', 'prompt for confirmation'],
    ['muster services remove web --yes', 'skip the prompt'],
  ])
    .option('-y, --yes', 'skip the confirmation prompt')
    .option('--accept-loss', 'also delete the data that the service has written')
    .remoteAction(run(async () => forEachName((await actions()).removeService)));
}

function defineRollback(services: MusterCommand, run: Run): void {
  withRollbackFlags(
    leaf(services, 'rollback <service>', 'roll a service back to its previous version', [
      ['muster services rollback web', 'run it again to undo the rollback'],
      ['muster services rollback web --to 3', 'for versions, see: muster services show web'],
    ]),
  ).remoteAction(run(async () => (await import('./actions.ts')).rollBack));
}

export function withRollbackFlags(command: MusterCommand): MusterCommand {
  return command
    .number('--to <version>', 'version to roll back to', { min: 1, max: 1_000_000_000 })
    .option('--skip-backup', 'take no snapshot before an image changes')
    .repeated(...allowFlag)
    .option('--dry-run', 'print the plan, and change nothing')
    .option('--plan <id>', 'fail unless the plan is still the one that --dry-run printed')
    .option('-y, --yes', 'confirm what the plan drops, without a prompt');
}

function defineLogs(services: MusterCommand, run: Run): void {
  const logs = leaf(services, 'logs [service]', 'print a service’s output or access log', [
    ['muster services logs web', 'output of all replicas'],
    ['muster services logs web --follow', 'stream new output'],
    ['muster services logs --access -f', 'access log of all services and gateways'],
  ]);
  withLogFlags(logs, 'show only the last n lines (default for --access: 100)')
    .option(
      '--access',
      'print the access log: time, service, client, request, status, bytes, duration, node',
    )
    .remoteAction(run(async () => (await import('./actions.ts')).serviceLogs));
}

/** Adds the flags shared by `deploy` and `services update`. */
function defineService(command: MusterCommand): void {
  command
    .optionsGroup('Service:')
    .repeated('--expose <port>', 'a private port, reachable only with --link')
    .option('--health <check>', 'health check: http:/PATH, cmd:COMMAND or tcp (default: tcp)')
    .duration(
      '--health-start <duration>',
      'time allowed to pass the first health check (default: 2m)',
    )
    .duration('--health-interval <duration>', 'time between health checks (default: 5s)')
    .duration('--health-timeout <duration>', 'time allowed for one health check (default: 5s)')
    .number(
      '--health-retries <n>',
      'failed checks in a row that make a replica unhealthy (default: 3)',
      { min: 1, max: 100_000 },
    )
    .choice(
      '--on-unhealthy <action>',
      'restart an unhealthy replica (default), or only stop sending it requests',
      ['restart', 'unready'],
    )
    .choice('--restart <policy>', 'when to restart a replica that exits (default: always)', [
      'always',
      'on-failure',
      'no',
    ])
    .duration('--grace <duration>', 'grace period between SIGTERM and SIGKILL (default: 10s)')
    .option(...perReplicaVolumes)
    .option(...stateless)
    .option('--no-stateless', 'keep the data that the only replica writes again')
    .repeated(...allowFlag)
    .repeated('--publish <ports>', 'publish on gateways: [ADDRESS:]PORT[:TARGET][/udp]')
    .option('--pull', 'update the images to the current digests of their tags')
    .option('--dry-run', 'print the plan, and change nothing')
    .option('--plan <id>', 'fail unless the plan is still the one that --dry-run printed')
    .option(
      '-y, --yes',
      'confirm what the plan drops or imports, without a prompt; approves no access',
    )
    .option('-d, --detach', 'do not wait until the service is ready');
  defineGatewayFlags(command);
  definePlacementFlags(command);
  defineResources(command);
  defineInputs(command);
}

function defineGatewayFlags(command: MusterCommand): void {
  command
    .optionsGroup('Gateway:')
    .option('--auth', 'admit only signed-in users and API keys')
    .addOption(
      choiceOption('--auth-role <role>', 'admit only this role and higher ones', [...clusterRoles]),
    )
    .repeated('--auth-user <name>', 'admit only this user, or an API key as key:NAME')
    .repeated('--auth-exempt <path>', 'require no sign-in at or below this path')
    .option('--no-auth', 'admit everyone again')
    .repeated('--domain <host>', 'a public host name; its certificate is obtained by ACME')
    .option('--no-domain', 'remove all public host names')
    .repeated(
      '--model <name>',
      'serve this model at the OpenAI-compatible endpoint; implies --auth',
    )
    .option('--no-model', 'remove all models')
    .addOption(
      durationOption('--idle <duration>', 'scale to zero after this long without a client', {
        minMs: idleMsMin,
        maxMs: idleMsMax,
      }),
    )
    .option('--no-idle', 'keep the service running again')
    .option('--sticky', 'keep each client on one replica with a cookie (sticky sessions)')
    .option('--no-sticky', 'turn sticky sessions off again');
}

function defineDeploy(program: MusterCommand, run: Run): void {
  const command = leaf(program, 'deploy [name] [command...]', 'create or update a service', [
    [
      "muster deploy web --port http -- python3 -m http.server '$PORT'",
      'served at https://web.local',
    ],
    ['muster deploy web --replicas 3 --port http -- ./server', 'three load-balanced replicas'],
    [
      'muster deploy api --port 8080 --health http:/ready -- ./api',
      'fixed port and HTTP health check',
    ],
    ['muster deploy site --image nginx:1 --port 80', 'run a container image'],
    ['muster deploy llm --port http --auth --idle 10m -- ./llm', 'sign-in, and scale to zero'],
    ['muster deploy db --publish 5432 -- ./db', 'TCP port 5432 on every gateway'],
    ['muster deploy dns --publish 53:5353/udp -- ./dns', 'UDP port 53, forwarded to port 5353'],
    ['muster deploy db --expose 5432 -- ./db', 'private: reachable with --link db:5432'],
    ['muster deploy bot --env TOKEN -- ./bot', 'a service without ports'],
    ['muster deploy', 'the Compose project in the current directory'],
    ['muster deploy --pull', 'update its images'],
    ['muster deploy -f compose.yaml', 'all services of a Compose file, or the named ones'],
    ['muster deploy -f compose.yaml --auth', 'require sign-in for its web services'],
    ['muster deploy -f compose.yaml --dry-run', 'print the plan and the missing permissions'],
  ]);
  defineService(command);
  command
    .optionsGroup('Service:')
    .valueOrWord('-r, --replicas <n>', 'number of replicas, or "each" for one per node', {
      word: 'each',
      parse: (text) => parseNumber(text, replicasRange),
    });
  // For the aliases `run --name` and `services create`, which in Docker never replace anything.
  command.addOption(new Option('--create-only', 'fail if the service exists').hideHelp());
  defineComposeFlags(command);
  command.withCommonFlags(`--file --project --dry-run --yes --allow --pull --replicas --publish --health --detach
    --auth --domain --idle --node --image --memory --gpus --network --port --env --secret --volume`);
  command.remoteAction(
    run(async () => (await import('./actions.ts')).deploy),
    '--env-from',
    '--input',
    '--file',
  );
}
