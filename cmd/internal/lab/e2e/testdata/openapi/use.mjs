// Uses the generated client in Api.js: creates a network, and lets a device in. Arguments: the URL, an API token, the device.
import {Api} from './Api.js';

const [baseUrl, token, address] = process.argv.slice(2);
const {v1} = new Api({baseUrl, securityWorker: () => ({headers: {Authorization: `Bearer ${token}`}})});

const {data: network} = await v1.postNetworks({
  set: ['name', 'assign', 'routes', 'pools'],
  name: 'generated',
  assign: {ipv4: true},
  routes: [{target: '10.7.0.0/24'}],
  pools: [{first: '10.7.0.5', last: '10.7.0.5'}],
});
await v1.patchNetworksDevices({network: network.id, devices: [{address, set: ['authorized', 'name'], authorized: true, name: 'laptop'}]});
const {data: page} = await v1.getDevicesPage({network: network.id, search: 'lap'});
const missing = await v1.getNetworksById('0123456789abcdef').catch(answer => answer.error);
console.log(network.id, page.devices[0].ips[0], missing.status);
