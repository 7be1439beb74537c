"""Finds the three regions with the most revenue, with a SQL query that joins two generated tables."""

from pyspark.sql import SparkSession

# Under with-spark.sh, the session uses the job's cluster. Otherwise it runs locally.
spark = SparkSession.builder.getOrCreate()
spark.range(2_000_000).selectExpr("id % 1000 AS customer", "id * id % 9973 AS cents").createTempView("orders")
spark.range(1000).selectExpr("id AS customer", "id % 7 AS region").createTempView("customers")
query = """
    SELECT region, sum(cents) AS revenue FROM orders JOIN customers USING (customer)
    GROUP BY region ORDER BY revenue DESC LIMIT 3"""
for region, revenue in spark.sql(query).collect():
    print(f"region {region}: {revenue}")
spark.stop()
