// What the Node client etcd3 can ask of the server at ENDPOINT, with the certificate of an authority in a file and a user:
// node tour.js ENDPOINT CA USER PASSWORD; prints "done".

const assert = require("node:assert/strict");
const fs = require("node:fs");
const { Etcd3 } = require("etcd3");

async function keys(client) {
  await client.put("a").value("1");
  assert.equal(await client.get("a").string(), "1");
  for (let number = 0; number < 10; number++) {
    await client.put(`p/${number}`).value(`${number}`);
  }
  assert.equal(Object.keys(await client.getAll().prefix("p/").strings()).length, 10);
  const swap = () => client.if("a", "Value", "==", "1").then(client.put("a").value("2")).commit();
  assert.equal((await swap()).succeeded, true);
  assert.equal((await swap()).succeeded, false);
  assert.equal((await client.delete().prefix("p/")).deleted, "10");
}

async function watchAndLease(client) {
  const watcher = await client.watch().prefix("w/").create();
  const seen = new Promise((resolve) => {
    const events = [];
    const see = (kind) => (pair) => {
      events.push(`${kind} ${pair.key}`);
      if (events.length === 2) {
        resolve(events);
      }
    };
    watcher.on("put", see("put")).on("delete", see("delete"));
  });
  const lease = client.lease(60);
  await lease.put("w/a").value("1");
  await lease.keepaliveOnce();
  await lease.revoke();
  assert.deepEqual(await seen, ["put w/a", "delete w/a"]);
  await watcher.cancel();
  await client.lock("mutex").ttl(60).do(() => client.put("held").value("1"));
}

async function main(endpoint, authority, username, password) {
  const credentials = { rootCertificate: fs.readFileSync(authority) };
  // grpc-js sends the host as the TLS server name, which Node.js rejects for an IP address.
  const hosts = `https://${endpoint.replace("127.0.0.1", "localhost")}`;
  const connect = (auth) => new Etcd3({ hosts, credentials, auth });
  const stranger = connect({ username, password: `not ${password}` });
  await assert.rejects(stranger.get("a").string(), /invalid user ID or password/);
  stranger.close();
  const client = connect({ username, password });
  await keys(client);
  await watchAndLease(client);
  client.close();
  console.log("done");
}

main(...process.argv.slice(2));
