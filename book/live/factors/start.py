def factors(n):
    primes = []
    for d in range(2, n + 1):
        if n % d == 0:
            primes.append(d)
            n //= d
    return primes
