/** Tests which files of a replica count as data. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isDataPath } from './replica-files.ts';

test('caches, logs, pid files, locks and temporary files are not data', () => {
  const paths = `app.log app.log.1 app.log.2.gz access_log logs/today nohup.out gunicorn.pid db.lock LOCK
    .cache/pip/x cache/page.html .pytest_cache/v lib/__pycache__/a.pyc node_modules/a/index.js .venv/bin/python
    tmp/upload upload.tmp tmpk3_x9a1b tmp.Ab12Cd34Ef .bash_history`;
  assert.deepEqual(paths.split(/\s+/).filter(isDataPath), []);
});

test('any other file is data, even if its name resembles one of those', () => {
  const paths = `notes.db notes.db-wal blog catalog changelog audit_log catalog/items logins.json cache.db
    templates/a.html tmpl.html temperatures.csv clock uploads/photo.jpg .config/app.json leveldb/CURRENT`;
  assert.deepEqual(
    paths.split(/\s+/).filter((path) => !isDataPath(path)),
    [],
  );
});
