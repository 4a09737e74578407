from durable.cluster.routing.partitions import partition_of

neighbour = "order-8"
