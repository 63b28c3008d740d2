"""Stops using a column, and leaves it in the database for the running release."""

from django.db import migrations


class Migration(migrations.Migration):
    dependencies = [("orders", "0001_initial")]
    operations = [migrations.SeparateDatabaseAndState(state_operations=[migrations.RemoveField("order", "coupon")])]
