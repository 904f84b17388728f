// Preloaded into a server, so that it treats connections from 127.0.0.2 as coming from another host.
require('node:diagnostics_channel').subscribe('net.server.socket', ({ socket }) => {
  if (socket.remoteAddress !== '127.0.0.2') return;
  Object.defineProperty(socket, 'remoteAddress', { value: '198.51.100.2' });
});
