// The YAML that runs an image.

/**
 * A Deployment and, with a port, its Service. JSON's quotes keep what people type a text.
 *
 * @param {{ name: string, image: string, replicas: number, port: number }} wanted 0 for no port.
 */
export function manifestOf({ name, image, replicas, port }) {
  const quoted = JSON.stringify(name);
  const deployment = `apiVersion: apps/v1
kind: Deployment
metadata:
  name: ${quoted}
spec:
  replicas: ${replicas}
  selector:
    matchLabels: {app: ${quoted}}
  template:
    metadata:
      labels: {app: ${quoted}}
    spec:
      containers:
        - name: ${quoted}
          image: ${JSON.stringify(image)}
`;
  if (!port) return deployment;
  return `${deployment}          ports: [{containerPort: ${port}}]
          readinessProbe: {tcpSocket: {port: ${port}}}
---
apiVersion: v1
kind: Service
metadata:
  name: ${quoted}
spec:
  selector: {app: ${quoted}}
  ports: [{port: ${port}}]
`;
}
