package peerings

// IsolationAdvice is the suggested action for nodes that cannot reach a gateway on the port that a message names.
const IsolationAdvice = "Allow that port between all nodes of that cluster, in both directions: check its security groups and host firewalls. " +
	"If the port is open, check that the agents on its gateways run."
