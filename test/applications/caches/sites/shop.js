// The database and the paths of the sites for Node.
const database = require('mysql2/promise').createPool({socketPath: 'database/socket', user: 'root', database: process.env.DATABASE});

exports.loadRow = async id => (await database.query('SELECT copy FROM copies WHERE id = ?', [id]))[0][0].copy;

exports.answer = async (url, {read, invalidate, others}) => {
  const {pathname, searchParams} = new URL(url, 'http://127.0.0.1');
  if (pathname === '/others') return await others() ? 'ok' : 'wrong';
  const words = [];
  for (const [way, id] of searchParams.get('rows').split(',').map(row => row.split('.'))) {
    if (pathname === '/change') {
      await database.query('UPDATE items SET version = ? WHERE id = ?', [searchParams.get('version'), id]);
      await invalidate[way](id);
    }
    words.push(pathname === '/read' ? await read(id) : 'ok');
  }
  return words.join(' ');
};
