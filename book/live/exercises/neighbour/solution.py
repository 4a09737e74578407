from itertools import count

from durable.cluster.routing.partitions import partition_of

ids = (f"order-{number}" for number in count(8))
wanted = partition_of("order-7")
neighbour = next(each for each in ids if partition_of(each) == wanted)
