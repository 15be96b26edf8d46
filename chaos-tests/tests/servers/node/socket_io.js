// A Socket.IO server that emits each line of JSON that it gets on a TCP port. Usage: node socket_io.js LINES_PORT HTTP_PORT
const http = require("node:http");
const net = require("node:net");
const readline = require("node:readline");
const { Server } = require("socket.io");

const [linesPort, httpPort] = process.argv.slice(2).map(Number);
const httpServer = http.createServer();
// Frequent pings show within the test whether the client answers them.
const io = new Server(httpServer, { pingInterval: 1000, pingTimeout: 5000 });

io.on("connection", (socket) => {
  socket.on("join", (room, acknowledge) => {
    socket.join(room);
    acknowledge("joined");
  });
});
httpServer.listen(httpPort, "127.0.0.1");

net
  .createServer((input) => readline.createInterface({ input }).on("line", (line) => io.to("trades").emit("trade", JSON.parse(line))))
  .listen(linesPort, "127.0.0.1");
