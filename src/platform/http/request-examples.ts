/** Example request bodies for the OpenAPI document. A test sends each of them to a controller. */

const task = { name: 'hello', command: ['uname', '-a'], resources: { cpus: 1 } };

/** By operation id. */
export const requestExamples: Readonly<Record<string, object>> = {
  postTasks: task,
  postTasksBatch: { tasks: [task, { command: ['date'] }] },
  postArrays: {
    spec: { name: 'sweep', command: ['printenv', 'MUSTER_INDEX'] },
    array: { first: 1, last: 3 },
  },
  postSchedules: { spec: task, cron: '0 3 * * *' },
  postServices: {
    name: 'example',
    replicas: 1,
    spec: { command: ['sh', '-c', 'exec python3 -m http.server $PORT'], ports: { http: {} } },
  },
  postSecrets: { name: 'EXAMPLE_TOKEN', value: 'change me' },
  postKeys: { name: 'dashboard', role: 'viewer' },
};
